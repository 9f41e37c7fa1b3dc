package trial

import (
	"testing"
	"time"

	"robustness/bed"
)

func TestACalmMajorityOwesAWriteAndSoonerUnderOneLeader(t *testing.T) {
	voter := bed.Status{Answers: true, IsReady: true, Votes: true, Voters: 3, Term: 1}
	leader := voter
	leader.Leads = true
	for name, c := range map[string]struct {
		change   func(*availability, []bed.Status, []store)
		expected time.Time
	}{
		"a disturbed follower": {func(a *availability, _ []bed.Status, _ []store) { a.faults[1]++ }, at(1105)},
		"slow syncs": {func(a *availability, _ []bed.Status, _ []store) {
			a.slowdowns = []*slowdown{{sync: 2 * time.Second}, {3 * time.Second, at(1099)}}
		}, at(1117)},
		"a disturbed leader": {func(a *availability, _ []bed.Status, _ []store) { a.faults[0]++ }, at(1140)},
		"a disturbed and a torn one": {func(a *availability, _ []bed.Status, stores []store) {
			a.faults[1], stores[2].harm = 1, torn
		}, time.Time{}},
		"a failed write that its process knows": {func(a *availability, _ []bed.Status, stores []store) {
			a.faults[1], stores[2] = 1, store{harm: torn, tornBy: 1}
		}, at(1105)},
		"other voters": {func(_ *availability, statuses []bed.Status, _ []store) { statuses[0].Voters = 2 }, time.Time{}},
	} {
		a := newAvailability(3, schedulerRecovery, schedulerStall)
		statuses, stores := []bed.Status{leader, voter, voter}, make([]store, 3)
		a.observe(statuses, stores, at(1000))
		c.change(&a, statuses, stores)
		a.observe(statuses, stores, at(1101))
		if deadline := a.deadline(at(1100), at(1101)); !deadline.Equal(c.expected) {
			t.Errorf("%s: %v", name, deadline.Unix())
		}
	}
}
