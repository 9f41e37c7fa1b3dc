package actors

import (
	"cmp"
	"slices"
	"time"

	"robustness/plan"
)

// The times of docs/limits.md#actors and docs/disruptions.md#long-calls.
const (
	// For this long, placement waits for a host that is late for a table.
	drainLimit = 60 * time.Second
	// A round waits this long for the acknowledgement of a table, before that limit begins.
	disseminateTimeout = 8 * time.Second
	// For this long, placement keeps the hosts of a lost replica, without and with the lease.
	hold, leasedHold = 30 * time.Second, 60 * time.Second
	// A hold begins up to this long after the loss.
	streamsGoneAfter = 6 * time.Second
	// A replica that has restarted without its log is a voter again after this time.
	rejoin = 10 * time.Second
	// daprd gives up its actor types at most this long after its app has begun to fail the health checks.
	unhealthyAfter = 3 * time.Second
	// daprd 1.16 stays blocked if it needs 15 s for a table. Three turns of this length in a row can take that long.
	blocks116 = 5 * time.Second
	// After several changes or the loss of a replica, daprd 1.16 can be behind with its tables for this long.
	backlog116 = 10 * time.Second
)

// escapesLockOf116 returns whether daprd 1.16 would run the turn while it is locked, and would not cancel it.
func (t Turn) escapesLockOf116() bool { return t.What == deactivation || t.IsLocal }

// changes returns how many events of hosts and replicas began within this time.
func (h History) changes(from, until time.Time) (count int) {
	for _, e := range h.Events {
		if !e.At.Before(from) && e.At.Before(until) {
			count++
		}
	}
	return count
}

// happened returns whether one of these events began on the host within this time. Replicas have the empty name.
func (h History) happened(host string, from, until time.Time, kinds ...plan.Kind) bool {
	return slices.ContainsFunc(h.Events, func(e Event) bool {
		return e.Host == host && slices.Contains(kinds, e.Kind) && !e.At.Before(from) && e.At.Before(until)
	})
}

// ListedCase returns the case of docs/limits.md#actors that the recorded events show for an overlap, or nothing.
func (h History) ListedCase(o Overlap) string {
	// The turn of the former owner can be the later one, for example a deactivation after a hang.
	return cmp.Or(h.excuse(o.First, o), h.excuse(o.Second, o))
}

// excuse returns the listed case in which this turn of the overlap may run although its host does not own the actor.
func (h History) excuse(old Turn, o Overlap) string {
	moved := o.Second.Start
	// A deactivation may have waited for the calls of its host, so a drain can have begun before it.
	drainBegan := old.Start
	for _, turn := range slices.Backward(h.Turns) {
		if turn.Host == old.Host && turn.Start.Before(drainBegan) && turn.End.Add(time.Second).After(drainBegan) && turn.isLong() {
			drainBegan = turn.Start
		}
	}
	lostReplica := func(from, until time.Time) bool { return h.happened("", from, until, plan.Stop, plan.Kill) }
	is116 := h.Releases[old.Host] == "1.16"
	restarts := 0
	for _, e := range h.Events {
		if e.Host == "" && e.At.After(drainBegan.Add(-rejoin)) && e.At.Before(moved) && (e.Kind == plan.Stop || e.Kind == plan.Kill) {
			restarts++
		}
	}
	switch {
	case h.happened(old.Host, h.Start, moved, plan.Suspended):
		return "a sidecar that was suspended"
	case old.isLong() && h.ReplicasWithTable > 0 && restarts >= h.ReplicasWithTable:
		return "a long call while most replicas lost their memory"
	case moved.Sub(drainBegan) > drainLimit:
		return "a drain beyond the limit"
	case lostReplica(drainBegan.Add(-time.Second), moved.Add(-hold)):
		return "a drain beyond the hold"
	case is116 && old.escapesLockOf116():
		return "a turn that daprd 1.16 does not lock"
	case is116 && old == o.First && o.Length < backlog116 && (h.changes(moved.Add(-backlog116), moved) > 1 || lostReplica(moved.Add(-backlog116), moved)):
		return "a table for which daprd 1.16 was late"
	case old.What == deactivation && h.happened(old.Host, h.Start, moved, plan.Leave):
		return "a deactivation by a sidecar that stops"
	case lostReplica(drainBegan, moved) && h.happened(old.Host, drainBegan.Add(-unhealthyAfter), moved, plan.Unhealthy):
		return "a type that was given up while a replica was lost"
	}
	return ""
}
