package main

import (
	"bytes"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/dapr/kit/logger"
)

// report is the answer to GET /report. Times are microseconds since 1970.
type report struct {
	// Address is the name of this host in the tables.
	Address string `json:"address"`
	// Ready is whether the placement client has a table.
	Ready bool `json:"ready"`
	// Leader is the host that the schedulers name for placement, if any.
	Leader string `json:"leader"`
	// Protocol is that of the last stream: "placement" or "scheduler".
	Protocol string `json:"protocol"`
	// Halts are the times at which a stream ended, and the client halted all actors.
	Halts []int64 `json:"halts"`
	// Owners has the address from the last lookup of each actor. It is empty if the lookup failed.
	Owners map[string]string `json:"owners"`
	// Activations are in the order of their beginning.
	Activations []activation `json:"activations"`
	// LongestWait is the longest time in which no lookup succeeded, since the first that did.
	LongestWait int64 `json:"longest_wait"`
	// Reminders were delivered here, and StrayReminders of them for an actor that was not active here.
	Reminders      int `json:"reminders"`
	StrayReminders int `json:"stray_reminders"`
}

type activation struct {
	Actor string `json:"actor"`
	From  int64  `json:"from"`
	// Until is missing while the actor is active.
	Until int64 `json:"until,omitempty"`
	// TimerDeleted is missing while the timer exists.
	TimerDeleted int64 `json:"timer_deleted,omitempty"`
}

// journal collects the report.
type journal struct {
	lock sync.Mutex
	seen report
	// active has the position in Activations for each active actor.
	active      map[string]int
	lastSuccess time.Time
}

func newJournal(address string) *journal {
	seen := report{Address: address, Halts: []int64{}, Owners: map[string]string{}, Activations: []activation{}}
	j := &journal{seen: seen, active: map[string]int{}}
	// The client tells its choice of the protocol only in this log, and after a refusal only at this level.
	client := logger.NewLogger("dapr.runtime.actors.placement.loops.placement")
	client.SetOutputLevel(logger.DebugLevel)
	client.SetOutput(j)
	return j
}

// Write takes a line of the client's log.
func (j *journal) Write(line []byte) (int, error) {
	j.lock.Lock()
	defer j.lock.Unlock()
	switch {
	case bytes.Contains(line, []byte("Connected to scheduler placement leader")):
		j.seen.Protocol = "scheduler"
	case bytes.Contains(line, []byte("Connected to placement service")):
		j.seen.Protocol = "placement"
	}
	return os.Stdout.Write(line)
}

func (j *journal) report() report {
	j.lock.Lock()
	defer j.lock.Unlock()
	copied := j.seen
	copied.Halts, copied.Activations = slices.Clone(copied.Halts), slices.Clone(copied.Activations)
	copied.Owners = maps.Clone(copied.Owners)
	return copied
}

func (j *journal) lookedUp(actor, owner string) {
	j.lock.Lock()
	defer j.lock.Unlock()
	j.seen.Owners[actor] = owner
	if owner == "" {
		return
	}
	if !j.lastSuccess.IsZero() {
		j.seen.LongestWait = max(j.seen.LongestWait, time.Since(j.lastSuccess).Microseconds())
	}
	j.lastSuccess = time.Now()
}

// activate does nothing if the actor is active.
func (j *journal) activate(actor string) {
	j.lock.Lock()
	defer j.lock.Unlock()
	if _, isActive := j.active[actor]; isActive {
		return
	}
	j.active[actor] = len(j.seen.Activations)
	j.seen.Activations = append(j.seen.Activations, activation{Actor: actor, From: now()})
}

func (j *journal) activeActors() []string {
	j.lock.Lock()
	defer j.lock.Unlock()
	return slices.Collect(maps.Keys(j.active))
}

// change does nothing if the actor is inactive.
func (j *journal) change(actor string, apply func(*activation)) {
	j.lock.Lock()
	defer j.lock.Unlock()
	if at, isActive := j.active[actor]; isActive {
		apply(&j.seen.Activations[at])
	}
}

func (j *journal) deactivate(actor string) {
	j.change(actor, func(ended *activation) {
		ended.Until = now()
		delete(j.active, actor)
	})
}

func (j *journal) halted() {
	j.lock.Lock()
	defer j.lock.Unlock()
	j.seen.Halts = append(j.seen.Halts, now())
}

func (j *journal) reminded(actor string) {
	j.lock.Lock()
	defer j.lock.Unlock()
	j.seen.Reminders++
	if _, isActive := j.active[actor]; !isActive {
		j.seen.StrayReminders++
	}
}

func now() int64 { return time.Now().UnixMicro() }
