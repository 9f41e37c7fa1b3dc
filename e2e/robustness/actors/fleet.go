// Package actors runs real sidecars whose apps host actors, calls these actors, and judges where and when they ran.
package actors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"robustness/bed"
	"robustness/plan"
)

const (
	callInterval = 500 * time.Millisecond
	// The time limit of a short call. The calls of an actor do not wait for each other, so that one host's queue hides no other.
	callLimit = 5 * time.Second
	// How long a rollout waits for a new host before it goes on, and how long the app tries to begin a long turn.
	patience = 75 * time.Second
	// docs/disruptions.md: how long actors wait when hosts or replicas change, and the same with sidecars of 1.17.
	changeAllowance, changeAllowance117 = 10 * time.Second, 15 * time.Second
)

// Options tell the sidecars where their control plane is.
type Options struct {
	// The folder with daprd-1.16 and so on, and the folder for the logs.
	Sidecars, Logs        string
	Placement, Schedulers []string
	// In PEM.
	TrustAnchors string
	// As in History.
	ReplicasWithTable int
}

// Fleet is the hosts of a trial, and the callers of their actors.
type Fleet struct {
	plan    *plan.Fleet
	options Options
	journal *journal

	mutex sync.Mutex
	hosts []*host
}

func actorsOf(app plan.App) (all []Actor) {
	count := map[plan.App]int{plan.Reports: 8, plan.Carts: 4, plan.Neighbour: 1}[app]
	for id := range count {
		all = append(all, Actor{app, fmt.Sprint(id)})
	}
	return all
}

func allActors() []Actor {
	return slices.Concat(actorsOf(plan.Reports), actorsOf(plan.Carts), actorsOf(plan.Neighbour))
}

func (a Actor) path(rest string) string {
	return fmt.Sprintf("actors/%s/%s/%s", a.App.ActorType, a.ID, rest)
}

// Start starts the first hosts of the plan.
func Start(planned *plan.Fleet, options Options) *Fleet {
	turns, err := os.Create(filepath.Join(options.Logs, "turns.log"))
	bed.Must(err)
	history := History{Releases: map[string]string{}, ChangeAllowance: changeAllowance, ReplicasWithTable: options.ReplicasWithTable}
	if slices.Contains(planned.Releases(), "1.17") {
		history.ChangeAllowance = changeAllowance117
	}
	f := &Fleet{plan: planned, options: options, journal: &journal{file: turns, history: history}}
	f.writeResources()
	for _, host := range planned.Hosts {
		f.add(host)
	}
	return f
}

func (f *Fleet) add(planned plan.Host) *host {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.journal.update(func(h *History) { h.Releases[planned.Name] = planned.Release })
	f.hosts = append(f.hosts, f.startHost(planned))
	return f.hosts[len(f.hosts)-1]
}

func (f *Fleet) those(fits func(*host) bool) []*host {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	return slices.DeleteFunc(slices.Clone(f.hosts), func(h *host) bool { return !fits(h) })
}

// ask sends a request for an actor through any ready sidecar of the hosts that fit.
func (f *Fleet) ask(fits func(*host) bool, limit time.Duration, path, body string) error {
	ready := f.those(func(h *host) bool { return h.isReady.Load() && fits(h) })
	if len(ready) == 0 {
		return errors.New("no host is ready")
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return ready[rand.IntN(len(ready))].ask(ctx, "PUT", path, body)
}

func (a Actor) isCallableFrom(h *host) bool { return h.App.Namespace == a.App.Namespace }

func (a Actor) isHostedBy(h *host) bool { return h.App == a.App }

// BeginLoad gives each actor of Reports a recurring reminder, and then calls all actors until this process ends.
func (f *Fleet) BeginLoad() error {
	for _, actor := range actorsOf(plan.Reports) {
		if err := f.ask(actor.isHostedBy, callLimit, actor.path("reminders/tick"), `{"dueTime": "1s", "period": "3s"}`); err != nil {
			return err
		}
	}
	f.journal.update(func(h *History) { h.Start = time.Now() })
	for _, actor := range allActors() {
		go func() {
			time.Sleep(rand.N(callInterval))
			// A sidecar makes no calls while it drains, so every other call comes from a prompt host of the actor's own app.
			isPrompt := func(h *host) bool { return actor.isHostedBy(h) && h.app.deactivationDelay() <= 0 }
			callers, ticks := []func(*host) bool{actor.isCallableFrom, isPrompt}, time.Tick(callInterval)
			for count := 0; ; count++ {
				<-ticks
				// The history shows which calls have succeeded.
				go func() { _ = f.ask(callers[count%2], callLimit, actor.path("method/work"), "{}") }()
			}
		}()
	}
	return nil
}

// Probe fails unless every actor answers through every host of its namespace.
func (f *Fleet) Probe() error {
	for _, h := range f.those(func(h *host) (isWanted bool) { h.update(func() { isWanted = !h.isDeleted }); return }) {
		for _, actor := range allActors() {
			if actor.isCallableFrom(h) {
				if err := f.ask(func(other *host) bool { return other == h }, callLimit, actor.path("method/work"), "{}"); err != nil {
					return fmt.Errorf("%s through %s: %w", actor, h.Name, err)
				}
			}
		}
	}
	return nil
}

// CheckReminders fails unless each recurring reminder has been delivered since this time.
func (f *Fleet) CheckReminders(since time.Time) error {
	turns := f.History().Turns
	for _, actor := range actorsOf(plan.Reports) {
		if !slices.ContainsFunc(turns, func(t Turn) bool { return t.Actor == actor && t.What == reminder && t.Start.After(since) }) {
			return fmt.Errorf("%s gets no reminder", actor)
		}
	}
	return nil
}

// History returns what has happened until now.
func (f *Fleet) History() History { return f.journal.read() }

// Disturb records a change of a host, or a fault of a replica if the host is empty. Actors may wait for this long from
// now on, and in addition as long as for any change.
func (f *Fleet) Disturb(kind plan.Kind, host string, length time.Duration) {
	f.journal.disturb(kind, host, length)
}

// Apply causes a change, and returns when it has ended.
func (f *Fleet) Apply(change plan.Change) {
	log.Printf("CHANGE %s%v%v begins", change.Kind, change.Host, change.New)
	defer log.Printf("CHANGE %s%v%v ends", change.Kind, change.Host, change.New)
	if !slices.Contains(plan.SlowKinds, change.Kind) && change.Kind != plan.Replace {
		f.Disturb(change.Kind, cmp.Or(change.Host.Name, change.New.Name), change.For)
	}
	ctx, cancel := context.WithTimeout(context.Background(), change.For)
	defer cancel()
	target := func() *host { return f.those(func(h *host) bool { return h.Host == change.Host })[0] }
	switch change.Kind {
	case plan.Join:
		f.add(change.New)
	case plan.Leave:
		target().delete()
	case plan.Replace:
		f.Disturb(plan.Join, change.New.Name, 0)
		added := f.add(change.New)
		for deadline := time.Now().Add(patience); !added.isReady.Load() && time.Now().Before(deadline); {
			time.Sleep(100 * time.Millisecond)
		}
		f.Disturb(plan.Leave, change.Host.Name, 0)
		target().delete()
	case plan.Crash:
		target().crash(change.For)
	case plan.Unhealthy:
		target().app.isUnhealthy.Store(true)
		defer target().app.isUnhealthy.Store(false)
	case plan.Worker:
		target().runWorker(ctx)
	case plan.SlowDeactivation:
		target().app.deactivatesAt.Store(time.Now().Add(change.For).UnixNano())
	case plan.LongCalls, plan.LongReminders, plan.LongTimers:
		f.beginLongTurns(change)
	default:
		panic("no such change of hosts: " + change.Kind)
	}
	<-ctx.Done()
}

// beginLongTurns asks each actor of Reports for one long turn. Some requests fail, because the hosts change meanwhile.
func (f *Fleet) beginLongTurns(change plan.Change) {
	body := onceFor(change.For)
	for _, actor := range actorsOf(plan.Reports) {
		switch change.Kind {
		case plan.LongCalls:
			go func() { _ = f.ask(actor.isCallableFrom, change.For+patience, actor.path("method/work"), body) }()
		case plan.LongReminders:
			go func() { _ = f.ask(actor.isHostedBy, callLimit, actor.path("reminders/long"), body) }()
		default:
			// A timer belongs to the sidecar that is asked, so the actor sets it itself.
			go func() {
				_ = f.ask(actor.isCallableFrom, callLimit, actor.path("method/work"), fmt.Sprintf(`{"data": {"Timer": %d}}`, change.For))
			}()
		}
	}
}
