package actors

import (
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
	// For this long, placement keeps the hosts of a lost replica.
	hold = 30 * time.Second
)

// happened returns whether one of these events began on the host within this time. Replicas have the empty name.
func (h History) happened(host string, from, until time.Time, kinds ...plan.Kind) bool {
	return slices.ContainsFunc(h.Events, func(e Event) bool {
		return e.Host == host && slices.Contains(kinds, e.Kind) && !e.At.Before(from) && e.At.Before(until)
	})
}

// ListedCase returns the case of docs/limits.md#actors that the recorded events show for an overlap, or nothing.
func (h History) ListedCase(o Overlap) string {
	old, moved := o.First, o.Second.Start
	// A deactivation may have waited for the calls of its host, so a drain can have begun before it.
	drainBegan := old.Start
	for _, turn := range slices.Backward(h.Turns) {
		if turn.Host == old.Host && turn.Start.Before(drainBegan) && turn.End.Add(time.Second).After(drainBegan) && turn.isLong() {
			drainBegan = turn.Start
		}
	}
	lostReplica := func(from, until time.Time) bool { return h.happened("", from, until, plan.Stop, plan.Kill) }
	switch {
	case moved.Sub(drainBegan) > drainLimit:
		return "a drain beyond the limit"
	case lostReplica(drainBegan.Add(-time.Second), moved.Add(-hold)):
		return "a drain beyond the hold"
	case old.What == deactivation && h.Releases[old.Host] == "1.16":
		return "a deactivation by daprd 1.16"
	case old.What == deactivation && h.happened(old.Host, h.Start, moved, plan.Leave):
		return "a deactivation by a sidecar that stops"
	case lostReplica(drainBegan, moved) && h.happened(old.Host, drainBegan.Add(-3*time.Second), moved, plan.Unhealthy):
		return "a type that was given up while a replica was lost"
	}
	return ""
}
