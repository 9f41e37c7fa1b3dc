package actors

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"robustness/plan"
)

const (
	// The app learns of a cancellation only when it reads the closed connection, which can be this much later.
	cancellationDelay = time.Second
	// Each actor is called twice a second. Without a disturbance, its calls may be this far apart on a busy machine.
	undisturbedWait = 4 * time.Second
)

// Overlap is a time in which an actor ran on two hosts.
type Overlap struct {
	First, Second Turn
	Length        time.Duration
}

func (o Overlap) String() string {
	return fmt.Sprintf("%s ran twice for %.3f s: %v; %v", o.First.Actor, o.Length.Seconds(), o.First, o.Second)
}

// ownedUntil returns until when the turn certainly ran with daprd's consent.
func (t Turn) ownedUntil() time.Time {
	if t.IsCancelled {
		return t.End.Add(-cancellationDelay)
	}
	return t.End
}

// Overlaps returns every pair of turns of one actor that ran on different hosts at once.
func (h History) Overlaps() (all []Overlap) {
	running := map[Actor][]Turn{}
	for _, turn := range h.Turns {
		stillRunning := []Turn{turn}
		for _, earlier := range running[turn.Actor] {
			left := earlier.ownedUntil().Sub(turn.Start)
			if left <= 0 {
				continue
			}
			stillRunning = append(stillRunning, earlier)
			if length := min(left, turn.ownedUntil().Sub(turn.Start)); length > 0 && earlier.Host != turn.Host {
				all = append(all, Overlap{earlier, turn, length})
			}
		}
		running[turn.Actor] = stillRunning
	}
	return all
}

// Wait is a time in which an actor completed no call, although it was called.
type Wait struct {
	Actor           Actor
	From            time.Time
	Length, Allowed time.Duration
}

func (w Wait) String() string {
	return fmt.Sprintf("%s completed no call for %.1f s from %s on, and %.1f s are allowed",
		w.Actor, w.Length.Seconds(), w.From.UTC().Format("15:04:05.000"), w.Allowed.Seconds())
}

// Waits returns the times between the completed calls of each actor of an app, from the start to the end of the history.
func (h History) Waits(app plan.App) (all []Wait) {
	h.Disturbances = h.disturbancesOf(app)
	for _, actor := range actorsOf(app) {
		last := h.Start
		for _, turn := range h.Turns {
			if turn.Actor == actor && turn.What == call && !turn.IsCancelled && turn.End.After(last) {
				all = append(all, h.wait(actor, last, turn.End))
				last = turn.End
			}
		}
		all = append(all, h.wait(actor, last, h.End))
	}
	return all
}

// disturbancesOf returns what explains waits of this app's actors, in the order of the starts.
func (h History) disturbancesOf(app plan.App) []Disturbance {
	all := slices.DeleteFunc(slices.Clone(h.Disturbances), func(d Disturbance) bool { return app == plan.Neighbour && !d.IsGlobal })
	for _, e := range h.Events {
		// The hosts of a lost replica that do not come back leave the table in a later round, depending on whether
		// they have a lease.
		if app != plan.Neighbour && e.Host == "" {
			for _, held := range []time.Duration{hold, leasedHold} {
				all = append(all, Disturbance{At: e.At.Add(held), Allowance: streamsGoneAfter + h.ChangeAllowance})
			}
		}
		// A host that ends before it has left a lost replica for another one is held.
		if app != plan.Neighbour && (e.Kind == plan.Leave || e.Kind == plan.Crash) &&
			h.happened("", e.At.Add(-streamsGoneAfter), e.At, plan.Stop, plan.Kill) {
			all = append(all, Disturbance{At: e.At, Allowance: leasedHold + streamsGoneAfter + h.ChangeAllowance})
		}
		// A silent host is held, which delays only the actors of its own app.
		if app != plan.Neighbour && (e.Kind == plan.CutOff || e.Kind == plan.Suspended) && strings.HasPrefix(e.Host, app.ID) {
			all = append(all, Disturbance{At: e.At, Allowance: leasedHold + streamsGoneAfter + h.ChangeAllowance})
		}
	}
	for _, turn := range h.Turns {
		if !turn.isLong() || turn.Actor.App != plan.Reports || app == plan.Neighbour {
			continue
		}
		length := turn.End.Sub(turn.Start)
		// A host that hangs loses its actors, unless it is of 1.16, which cannot be late. It also keeps them if its app
		// is unhealthy, because daprd tells placement of that only after the deactivations. Only its own actors wait then.
		isUnhealthy := app == plan.Reports && h.happened(turn.Host, turn.Start.Add(-unhealthyAfter), turn.Start, plan.Unhealthy)
		if turn.What == deactivation && h.Releases[turn.Host] != "1.16" && !isUnhealthy {
			length = min(length, disseminateTimeout+drainLimit)
		}
		// Other actors wait for a long turn only if its host has lost a replica, and is held.
		if app == plan.Reports || h.happened("", turn.Start.Add(-hold), turn.End, plan.Stop, plan.Kill) {
			all = append(all, Disturbance{At: turn.Start, Allowance: length + h.ChangeAllowance})
		}
	}
	slices.SortStableFunc(all, func(a, b Disturbance) int { return a.At.Compare(b.At) })
	return all
}

// wait finds out how much of a wait no disturbance explains. Allowances that overlap do not add up.
func (h History) wait(actor Actor, from, until time.Time) Wait {
	w, explainedUntil := Wait{actor, from, until.Sub(from), undisturbedWait}, from
	for _, d := range h.Disturbances {
		start, end := later(d.At, explainedUntil), d.At.Add(d.Allowance)
		if start.Before(until) && end.After(start) {
			w.Allowed += end.Sub(start)
			explainedUntil = end
		}
	}
	return w
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Summary is what a trial reports of its actors, also if it passes.
type Summary struct {
	Turns, CancelledTurns int
	// The longest wait of an actor of the type with long turns, of another type, and of another namespace.
	ReportsWait, CartsWait, NeighbourWait time.Duration
	// The cases of docs/limits.md in which an actor ran twice.
	ListedCases []string
}

func (s Summary) String() string {
	text := fmt.Sprintf("%d turns, %d cancelled; slow actors waited %.1f s, others %.1f s, another namespace %.1f s",
		s.Turns, s.CancelledTurns, s.ReportsWait.Seconds(), s.CartsWait.Seconds(), s.NeighbourWait.Seconds())
	for _, listed := range s.ListedCases {
		text += "; two owners in " + listed
	}
	return text
}

// Judge calls violate with the worst case of each broken rule.
func (h History) Judge(violate func(rule, format string, values ...any)) *Summary {
	var longest Overlap
	actors, listedCases := map[Actor]bool{}, map[string]bool{}
	for _, overlap := range h.Overlaps() {
		if listed := h.ListedCase(overlap); listed != "" {
			listedCases[listed] = true
			continue
		}
		actors[overlap.First.Actor] = true
		if overlap.Length > longest.Length {
			longest = overlap
		}
	}
	if len(actors) > 0 {
		violate("two owners", "%d actors; %v", len(actors), longest)
	}
	longestWait := func(app plan.App, rule string) (longest time.Duration) {
		var worst Wait
		for _, wait := range h.Waits(app) {
			longest = max(longest, wait.Length)
			if wait.Length-wait.Allowed > worst.Length-worst.Allowed {
				worst = wait
			}
		}
		if worst.Length > worst.Allowed {
			violate(rule, "%v", worst)
		}
		return longest
	}
	summary := Summary{Turns: len(h.Turns), ListedCases: slices.Sorted(maps.Keys(listedCases))}
	summary.ReportsWait = longestWait(plan.Reports, "slow actors wait")
	summary.CartsWait = longestWait(plan.Carts, "long wait")
	summary.NeighbourWait = longestWait(plan.Neighbour, "another namespace waits")
	for _, turn := range h.Turns {
		if turn.IsCancelled {
			summary.CancelledTurns++
		}
	}
	return &summary
}
