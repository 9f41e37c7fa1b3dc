package jobs

import (
	"context"
	"log"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// receiver is the app that gets the jobs, and its sidecar. Both stop for random times.
type receiver struct {
	// The sidecar of an app that is down goes on taking jobs, and reports a failure for each.
	isAppDown atomic.Bool

	lock sync.Mutex
	// Ends when the sidecar stops.
	sidecar     context.Context
	stopSidecar context.CancelFunc
}

func (r *receiver) startSidecar() {
	r.lock.Lock()
	defer r.lock.Unlock()
	r.sidecar, r.stopSidecar = context.WithCancel(context.Background())
}

// whileSidecarRuns returns a context that ends with ctx, or when the sidecar stops.
func (r *receiver) whileSidecarRuns(ctx context.Context) (context.Context, context.CancelFunc) {
	r.lock.Lock()
	defer r.lock.Unlock()
	both, cancel := context.WithCancel(r.sidecar)
	context.AfterFunc(ctx, cancel)
	return both, cancel
}

// disturb stops the sidecar again and again, and the app once, until stopped is closed.
func (r *receiver) disturb(stopped <-chan struct{}) {
	passes := func(length time.Duration) bool {
		select {
		case <-stopped:
			return false
		case <-time.After(length):
			return true
		}
	}
	// A longer or a second outage would delay a job by minutes, which a seed does not wait for.
	go func() {
		if passes(rand.N(30 * time.Second)) {
			log.Print("the app is down")
			r.isAppDown.Store(true)
			passes(4*time.Second + rand.N(5*time.Second))
			r.isAppDown.Store(false)
			log.Print("the app is back")
		}
	}()
	for passes(rand.N(30 * time.Second)) {
		log.Print("the sidecar stops")
		r.stopSidecar()
		passes(rand.N(12 * time.Second))
		r.startSidecar()
		log.Print("the sidecar is back")
	}
}
