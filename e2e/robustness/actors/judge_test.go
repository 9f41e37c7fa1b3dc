package actors

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"robustness/plan"
)

func at(seconds float64) time.Time {
	return time.Unix(0, 0).Add(time.Duration(seconds * float64(time.Second)))
}

func turn(host string, start, end float64, isCancelled bool) Turn {
	return Turn{Actor{plan.Reports, "0"}, host, call, at(start), at(end), isCancelled, false}
}

func TestTurnsOverlapOnlyOnDifferentHostsAndUntilDaprdCancelsOne(t *testing.T) {
	ofAnotherActor := turn("b", 3, 4, false)
	ofAnotherActor.Actor.ID = "1"
	for name, c := range map[string]struct {
		turns    []Turn
		expected string
	}{
		"one after the other":             {[]Turn{turn("a", 0, 10, false), turn("b", 10, 11, false)}, "[]"},
		"on one host":                     {[]Turn{turn("a", 0, 10, false), turn("a", 3, 4, false)}, "[]"},
		"of two actors":                   {[]Turn{turn("a", 0, 10, false), ofAnotherActor}, "[]"},
		"each turn within a long one":     {[]Turn{turn("a", 0, 10, false), turn("b", 3, 4, false), turn("b", 9.5, 12, false)}, "[1s 500ms]"},
		"just before a cancellation":      {[]Turn{turn("a", 0, 10, true), turn("b", 9.5, 12, false)}, "[]"},
		"long before a cancellation":      {[]Turn{turn("a", 0, 10, true), turn("b", 4, 12, false)}, "[5s]"},
		"cancelled before the app saw it": {[]Turn{turn("a", 0, 10, false), turn("b", 4, 4.1, true)}, "[]"},
	} {
		var lengths []time.Duration
		for _, overlap := range (History{Turns: c.turns}).Overlaps() {
			lengths = append(lengths, overlap.Length)
		}
		if fmt.Sprint(lengths) != c.expected {
			t.Errorf("%s: found %v instead of %s", name, lengths, c.expected)
		}
	}
}

func TestOnlyADisturbanceOfThatTimeAndNamespaceExcusesAWait(t *testing.T) {
	// All actors complete a call each second, except from 20 s to 30 s.
	history := History{Start: at(0), End: at(40)}
	for second := 0.0; second < 40; second++ {
		for _, actor := range allActors() {
			history.Turns = append(history.Turns, Turn{actor, "a", call, at(second), at(second), second > 20 && second < 30, false})
		}
	}
	all := []string{"slow actors wait", "long wait", "another namespace waits"}
	for name, c := range map[string]struct {
		disturbances []Disturbance
		expected     []string
	}{
		"of placement": {[]Disturbance{{at(19), 10 * time.Second, true}}, nil},
		"of hosts":     {[]Disturbance{{at(19), 10 * time.Second, false}}, all[2:]},
		"too short":    {[]Disturbance{{at(19), 5 * time.Second, true}}, all},
		"two at once":  {[]Disturbance{{at(19), 5 * time.Second, true}, {at(19), 5 * time.Second, true}}, all},
		"two in a row": {[]Disturbance{{at(19), 5 * time.Second, true}, {at(24), 5 * time.Second, true}}, nil},
		"too early":    {[]Disturbance{{at(5), 10 * time.Second, true}}, all},
		"too late":     {[]Disturbance{{at(31), 10 * time.Second, true}}, all},
	} {
		var broken []string
		history.Disturbances = c.disturbances
		history.Judge(func(rule, _ string, _ ...any) { broken = append(broken, rule) })
		if !slices.Equal(broken, c.expected) {
			t.Errorf("%s: found %q instead of %q", name, broken, c.expected)
		}
	}
}

func TestAHangingDeactivationExcusesWaitsBeyondTheLimitOnlyIfPlacementWasNotTold(t *testing.T) {
	hanging := turn("a", 10, 110, false)
	hanging.What = deactivation
	for name, c := range map[string]struct {
		events   []Event
		expected time.Duration
	}{
		"actors move":               {nil, 68 * time.Second},
		"the app is unhealthy":      {[]Event{{at(9), plan.Unhealthy, "a"}}, 100 * time.Second},
		"it was unhealthy earlier":  {[]Event{{at(1), plan.Unhealthy, "a"}}, 68 * time.Second},
		"another host is unhealthy": {[]Event{{at(9), plan.Unhealthy, "b"}}, 68 * time.Second},
	} {
		history := History{Turns: []Turn{hanging}, Events: c.events}
		if found := history.disturbancesOf(plan.Reports)[0].Allowance; found != c.expected {
			t.Errorf("%s: found %v instead of %v", name, found, c.expected)
		}
	}
}

func TestASilentHostExcusesOnlyTheWaitsOfItsOwnApp(t *testing.T) {
	history := History{Events: []Event{{at(9), plan.CutOff, "reports-1"}}}
	for app, expected := range map[plan.App]int{plan.Reports: 1, plan.Carts: 0, plan.Neighbour: 0} {
		if found := history.disturbancesOf(app); len(found) != expected {
			t.Errorf("%v: found %v", app, found)
		}
	}
}

func TestAnOverlapPassesOnlyIfTheEventsShowAListedCase(t *testing.T) {
	slowDeactivation := turn("a", 10, 200, false)
	slowDeactivation.What = deactivation
	local, join := turn("a", 10, 200, false), Event{at(16), plan.Join, "c"}
	local.IsLocal = true
	kill, stop := Event{at(15), plan.Kill, ""}, Event{at(9), plan.Leave, "a"}
	for name, c := range map[string]struct {
		first    Turn
		moved    float64
		events   []Event
		release  string
		isListed bool
	}{
		"within the limit":              {turn("a", 10, 200, false), 69, nil, "1.18", false},
		"beyond the limit":              {turn("a", 10, 200, false), 71, nil, "1.18", true},
		"within the hold":               {turn("a", 10, 200, false), 44, []Event{kill}, "1.18", false},
		"beyond the hold":               {turn("a", 10, 200, false), 46, []Event{kill}, "1.18", true},
		"a deactivation":                {slowDeactivation, 20, nil, "1.18", false},
		"a deactivation by 1.16":        {slowDeactivation, 20, nil, "1.16", true},
		"a call of 1.16":                {turn("a", 10, 200, false), 20, nil, "1.16", false},
		"a local call":                  {local, 20, nil, "1.18", false},
		"a local call of 1.16":          {local, 20, nil, "1.16", true},
		"1.16 after one change":         {turn("a", 10, 200, false), 20, []Event{join}, "1.16", false},
		"1.16 after two changes":        {turn("a", 10, 200, false), 20, []Event{join, join}, "1.16", true},
		"1.18 after two changes":        {turn("a", 10, 200, false), 20, []Event{join, join}, "1.18", false},
		"a deactivation after SIGTERM":  {slowDeactivation, 20, []Event{stop}, "1.18", true},
		"another host stops":            {slowDeactivation, 20, []Event{{at(9), plan.Leave, "c"}}, "1.18", false},
		"its node is cut off":           {turn("a", 10, 200, false), 20, []Event{{at(12), plan.CutOff, "a"}}, "1.18", false},
		"its replica is suspended":      {turn("a", 10, 200, false), 50, []Event{{at(12), plan.Suspended, ""}}, "1.18", false},
		"its sidecar is suspended":      {turn("a", 10, 200, false), 20, []Event{{at(12), plan.Suspended, "a"}}, "1.18", true},
		"a type is given up":            {turn("a", 10, 200, false), 20, []Event{{at(12), plan.Unhealthy, "a"}}, "1.18", false},
		"and a replica is lost as well": {turn("a", 10, 200, false), 20, []Event{{at(12), plan.Unhealthy, "a"}, kill}, "1.18", true},
	} {
		history := History{Start: at(0), Turns: []Turn{c.first, turn("b", c.moved, c.moved+1, false)}, Events: c.events}
		history.Releases = map[string]string{"a": c.release}
		if listed := history.ListedCase(history.Overlaps()[0]); (listed != "") != c.isListed {
			t.Errorf("%s: found %q", name, listed)
		}
	}
}
