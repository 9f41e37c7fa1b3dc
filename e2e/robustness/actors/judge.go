package actors

import (
	"fmt"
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

// wait finds out how much of a wait no disturbance explains. Allowances that overlap do not add up.
func (h History) wait(actor Actor, from, until time.Time) Wait {
	w, explainedUntil := Wait{actor, from, until.Sub(from), undisturbedWait}, from
	for _, d := range h.Disturbances {
		start, end := later(d.At, explainedUntil), d.At.Add(d.Allowance)
		if start.Before(until) && end.After(start) && (d.IsGlobal || actor.App != plan.Neighbour) {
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
	// The longest wait of an actor with short calls, in the namespace of the changes and in the other one.
	CartsWait, NeighbourWait time.Duration
}

func (s Summary) String() string {
	return fmt.Sprintf("%d turns, %d cancelled; other actors waited %.1f s, another namespace %.1f s",
		s.Turns, s.CancelledTurns, s.CartsWait.Seconds(), s.NeighbourWait.Seconds())
}

// Judge calls violate with the worst case of each broken rule.
func (h History) Judge(violate func(rule, format string, values ...any)) *Summary {
	var longest Overlap
	actors := map[Actor]bool{}
	for _, overlap := range h.Overlaps() {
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
	summary := Summary{Turns: len(h.Turns)}
	summary.CartsWait = longestWait(plan.Carts, "long wait")
	summary.NeighbourWait = longestWait(plan.Neighbour, "another namespace waits")
	for _, turn := range h.Turns {
		if turn.IsCancelled {
			summary.CancelledTurns++
		}
	}
	return &summary
}
