package trial

import (
	"slices"
	"time"

	"robustness/bed"
)

// allowance is how long a cluster may take no write: a fixed time, and that of so many of its slowest syncs.
type allowance struct {
	fixed time.Duration
	syncs int
}

var (
	// A replica opens a failed store again within 20 s, and an election follows.
	schedulerRecovery = allowance{40 * time.Second, 20}
	placementRecovery = allowance{patience, 20}
	// Under one leader, a write waits at most for a follower's batch, a purge of its log, and the next batch.
	schedulerStall = allowance{5 * time.Second, 6}
)

// slowdown is a fault that makes syncs slow. It has no end while it lasts.
type slowdown struct {
	sync  time.Duration
	ended time.Time
}

// availability decides by when the cluster owes its next write. It does no I/O.
//
// A write is owed whenever a majority of the voters is calm: no fault disturbs them, and their files need no other replica.
// Slow syncs do not disturb a replica. They only give the cluster more time.
type availability struct {
	// The allowances after a disturbance, and while one calm replica keeps leading.
	recovery, stall allowance
	// For each replica, how many faults disturb it now, and when it was last seen not to be calm.
	faults    []int
	disturbed []time.Time
	slowdowns []*slowdown
	// All replicas were sound voters, and nothing has happened since that could change the voters.
	areAllVoters bool
	// The term of the calm leader at the last look, and the last look that found another term or no such leader.
	term     int
	unsteady time.Time
}

func newAvailability(replicas int, recovery, stall allowance) availability {
	return availability{recovery: recovery, stall: stall, faults: make([]int, replicas), disturbed: make([]time.Time, replicas)}
}

// observe takes the latest statuses.
func (a *availability) observe(statuses []bed.Status, stores []store, now time.Time) {
	term, soundVoters := 0, 0
	for index, s := range statuses {
		if a.faults[index] > 0 || !stores[index].needsNoOther() {
			a.disturbed[index] = now
		} else if s.IsSoundVoter() && s.Voters == len(statuses) {
			soundVoters++
			if s.Leads {
				term = s.Term
			}
		}
		// A scheduler whose store is closed knows no voters, but still is one. Placement reports no health.
		isClosed := s.Voters == 0 && s.Health != ""
		if stores[index].isDamaged() || s.Answers && s.Voters != len(statuses) && !isClosed {
			a.areAllVoters = false
		}
	}
	a.areAllVoters = a.areAllVoters || soundVoters == len(statuses)
	if term == 0 || term != a.term {
		a.term, a.unsteady = term, now
	}
}

// slowestSync returns the duration of the slowest syncs since a time.
func (a *availability) slowestSync(since time.Time) (slowest time.Duration) {
	for _, s := range a.slowdowns {
		if s.ended.IsZero() || s.ended.After(since) {
			slowest = max(slowest, s.sync)
		}
	}
	return slowest
}

// deadline returns by when the write after the one at lastWrite is owed, or the zero time if none is. It follows a call
// of observe with the same now.
func (a *availability) deadline(lastWrite, now time.Time) time.Time {
	calmSince := slices.SortedFunc(slices.Values(a.disturbed), time.Time.Compare)[len(a.disturbed)/2]
	if !a.areAllVoters || calmSince.Equal(now) {
		return time.Time{}
	}
	after := func(start time.Time, limit allowance) time.Time {
		return start.Add(limit.fixed + time.Duration(limit.syncs)*a.slowestSync(lastWrite))
	}
	limit := a.recovery
	if a.unsteady.Before(lastWrite) {
		limit = a.stall
	}
	return slices.MaxFunc([]time.Time{after(calmSince, a.recovery), after(lastWrite, limit)}, time.Time.Compare)
}
