package actors

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// The kinds of turns.
const (
	call         = "call"
	reminder     = "reminder"
	timer        = "timer"
	deactivation = "deactivation"
)

// shortTurn is the work of a turn that asks for none. It makes overlaps of ordinary calls likely enough to be seen.
const shortTurn = 50 * time.Millisecond

// work is the body of a call, and of the request for a reminder or timer.
type work struct {
	Data struct {
		// The length of this turn, and that of the turn of a timer that it starts.
		For, Timer time.Duration
		// The end of this turn, in place of its length.
		Until time.Time
	} `json:"data"`
}

// onceFor returns the body of a call, or the definition of a reminder that is due once, with a turn of this length.
func onceFor(length time.Duration) string {
	return fmt.Sprintf(`{"dueTime": "0s", "data": {"For": %d}}`, length)
}

// app is the application of one host. Like an actor of an SDK, each turn saves state through the sidecar.
type app struct {
	host        *host
	isUnhealthy atomic.Bool
	// Deactivations return at this time, in nanoseconds since 1970.
	deactivatesAt atomic.Int64
	// The ids of the active actors.
	active sync.Map
}

func (a *app) routes(drain string) http.Handler {
	routes := http.NewServeMux()
	routes.HandleFunc("GET /dapr/config", func(w http.ResponseWriter, _ *http.Request) {
		if drain != "" {
			fmt.Fprintf(w, `{"entities": [%q], %s}`, a.host.App.ActorType, drain)
		} else {
			fmt.Fprintf(w, `{"entities": [%q]}`, a.host.App.ActorType)
		}
	})
	routes.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		if a.isUnhealthy.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	routes.HandleFunc("PUT /actors/{type}/{id}/method/work", a.turn(call, a.work))
	routes.HandleFunc("PUT /actors/{type}/{id}/method/remind/{name}", a.turn(reminder, a.work))
	routes.HandleFunc("PUT /actors/{type}/{id}/method/timer/{name}", a.turn(timer, a.work))
	routes.HandleFunc("DELETE /actors/{type}/{id}", a.turn(deactivation, a.deactivate))
	return routes
}

// turn records the start and the end of a handler.
func (a *app) turn(what string, handle func(*http.Request, Actor, work) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		// The server notices a closed connection only after the whole body was read.
		body, _ := io.ReadAll(r.Body)
		var asked work
		// A deactivation has no body.
		_ = json.Unmarshal(body, &asked)
		actor := Actor{a.host.App, r.PathValue("id")}
		turn := Turn{Actor: actor, Host: a.host.Name, What: what, IsLocal: r.Header.Get(askedHost) == a.host.Name}
		began, end := time.Now(), a.host.journal.begin(turn)
		err := handle(r, actor, asked)
		end(r.Context().Err() != nil)
		if a.host.Release == "1.16" && turn.escapesLockOf116() && time.Since(began) > blocks116 {
			a.host.restart()
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}
}

func (a *app) work(r *http.Request, actor Actor, asked work) error {
	if _, isActive := a.active.LoadOrStore(actor.ID, true); !isActive {
		// A timer ends with the activation, so SDKs' actors start theirs in each one.
		if err := a.host.ask(r.Context(), "POST", actor.path("timers/tick"), `{"dueTime": "2s", "period": "2s"}`); err != nil {
			a.active.Delete(actor.ID)
		}
	}
	if asked.Data.Timer > 0 {
		// A sidecar may run the timers of all its actors one after the other, so their lengths must not add up.
		long := fmt.Sprintf(`{"dueTime": "0s", "data": {"Until": %q}}`, time.Now().Add(asked.Data.Timer).Format(time.RFC3339Nano))
		if err := a.host.ask(r.Context(), "POST", actor.path("timers/long"), long); err != nil {
			return err
		}
	}
	// This time stands for the actor's work, and waits for nothing.
	sleep(r.Context(), max(asked.Data.For, time.Until(asked.Data.Until), shortTurn))
	return a.host.ask(r.Context(), "POST", actor.path("state"), `[{"operation": "upsert", "request": {"key": "k", "value": 1}}]`)
}

func (a *app) deactivate(r *http.Request, actor Actor, _ work) error {
	a.active.Delete(actor.ID)
	// This time is the fault that the plan asks for.
	sleep(r.Context(), a.deactivationDelay())
	return nil
}

// deactivationDelay returns how long a deactivation that begins now takes. It is negative while they are quick.
func (a *app) deactivationDelay() time.Duration {
	return time.Until(time.Unix(0, a.deactivatesAt.Load()))
}
