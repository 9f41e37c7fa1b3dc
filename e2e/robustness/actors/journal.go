package actors

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"robustness/plan"
)

// Actor identifies one actor.
type Actor struct {
	App plan.App
	ID  string
}

func (a Actor) String() string {
	return fmt.Sprintf("%s/%s/%s", a.App.Namespace, a.App.ActorType, a.ID)
}

// Turn is one request of daprd for an actor, as the app sees it: a call, a reminder, a timer or a deactivation.
type Turn struct {
	Actor      Actor
	Host, What string
	Start, End time.Time
	// Whether daprd closed the request before the app had answered. The turn ends at that time.
	IsCancelled bool
	// Whether it is a call that was sent to the sidecar of this host, and not forwarded by another.
	IsLocal bool
}

func (t Turn) String() string {
	const clock = "15:04:05.000"
	text := fmt.Sprintf("%s on %s from %s to %s", t.What, t.Host, t.Start.UTC().Format(clock), t.End.UTC().Format(clock))
	if t.IsLocal {
		text += ", local"
	}
	if t.IsCancelled {
		text += ", cancelled"
	}
	return text
}

// isLong returns whether the turn took longer than a short one does on a busy machine.
func (t Turn) isLong() bool { return t.End.Sub(t.Start) > time.Second }

// Disturbance is an event after which the manual allows actors to wait.
type Disturbance struct {
	At time.Time
	// How long actors may wait for it.
	Allowance time.Duration
	// Whether it concerns all namespaces, like the loss of a replica of placement. Otherwise only the hosts' own waits.
	IsGlobal bool
}

// Event is the beginning of a change of a host, or of a fault of a replica.
type Event struct {
	At   time.Time
	Kind plan.Kind
	// Empty for a replica.
	Host string
}

// History is everything that the judge needs to know of a trial.
type History struct {
	Start, End time.Time
	// These are in the order of their starts.
	Turns        []Turn
	Events       []Event
	Disturbances []Disturbance
	// The minor release of each host's sidecar.
	Releases map[string]string
	// How long the manual lets actors wait for any change of these hosts.
	ChangeAllowance time.Duration
	// Placement forgets its tables if this many replicas restart together. It is 0 if they are on volumes.
	ReplicasWithTable int
}

// journal records the history, and writes each turn to a file when it ends.
type journal struct {
	file io.Writer

	mutex   sync.Mutex
	history History
}

func (j *journal) update(change func(*History)) {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	change(&j.history)
}

// begin records the start of a turn. The returned function records its end.
func (j *journal) begin(turn Turn) (end func(isCancelled bool)) {
	var index int
	j.update(func(h *History) {
		index = len(h.Turns)
		turn.Start = time.Now()
		h.Turns = append(h.Turns, turn)
	})
	return func(isCancelled bool) {
		j.update(func(h *History) {
			h.Turns[index].End, h.Turns[index].IsCancelled = time.Now(), isCancelled
			fmt.Fprintln(j.file, turn.Actor, h.Turns[index])
		})
	}
}

// disturb records an event after which actors may wait for this long, and in addition as long as for any change.
func (j *journal) disturb(kind plan.Kind, host string, length time.Duration) {
	j.update(func(h *History) {
		h.Events = append(h.Events, Event{time.Now(), kind, host})
		h.Disturbances = append(h.Disturbances, Disturbance{time.Now(), length + h.ChangeAllowance, host == ""})
	})
}

// read returns the history until now. Turns that still run end now.
func (j *journal) read() (copied History) {
	j.update(func(h *History) {
		copied = History{
			h.Start, time.Now(), slices.Clone(h.Turns), slices.Clone(h.Events), slices.Clone(h.Disturbances),
			maps.Clone(h.Releases), h.ChangeAllowance, h.ReplicasWithTable,
		}
	})
	for index := range copied.Turns {
		if copied.Turns[index].End.IsZero() {
			copied.Turns[index].End = copied.End
		}
	}
	return copied
}
