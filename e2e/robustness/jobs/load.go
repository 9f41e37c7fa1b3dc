// Package jobs calls the scheduler as sidecars do, and remembers what it has promised.
package jobs

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	common "github.com/dapr/dapr/pkg/proto/common/v1"
	api "github.com/dapr/dapr/pkg/proto/scheduler/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"
)

const (
	// The scheduler waits up to 15 s for a leader.
	callLimit = 17 * time.Second
	// Later than any jump of a clock.
	distant   = "87600h"
	namespace = "default"
	largeSize = 128 << 10
	// A burst has up to 100 calls a second, which is more than a follower gets if it takes 64 entries in a slow sync.
	burstInterval  = 10 * time.Millisecond
	reconnectPause = 300 * time.Millisecond
)

// Load is all clients of one cluster. Each kind of job belongs to an app of its own.
type Load struct {
	Ledger     Ledger
	History    History
	Deliveries Deliveries

	clients []client
	turn    atomic.Int64
	// How many faults keep the callers idle.
	pauses  atomic.Int32
	stopped <-chan struct{}
	stop    func()
	running sync.WaitGroup
}

// client calls one replica.
type client struct {
	api.SchedulerClient
	connection *grpc.ClientConn
}

// Start begins to call all replicas. Jobs are received from all of them too, or with followsLists from the listed ones.
func Start(connections []*grpc.ClientConn, followsLists, hasClockJumps bool) *Load {
	ctx, stop := context.WithCancel(context.Background())
	l := &Load{stopped: ctx.Done(), stop: stop}
	l.Ledger.stored, l.Ledger.misses = map[string]time.Time{}, map[string]Miss{}
	for _, connection := range connections {
		c := client{api.NewSchedulerClient(connection), connection}
		l.clients = append(l.clients, c)
		go c.stayConnected()
	}
	l.Deliveries.hasClockJumps = hasClockJumps
	l.Deliveries.startSidecar()
	go l.Deliveries.disturb(l.stopped)
	if followsLists {
		go l.Deliveries.followLists(l.clients)
	} else {
		for _, c := range l.clients {
			go l.Deliveries.receive(context.Background(), c)
		}
	}
	l.repeat(200*time.Millisecond, l.Ledger.add)
	l.repeat(3*time.Second, l.Ledger.audit)
	l.repeat(2*time.Second, l.Deliveries.add)
	for range 2 {
		l.repeat(200*time.Millisecond, l.History.call)
	}
	return l
}

// repeat makes about one call in each interval. Each replica has its own caller, so one that hangs delays no other.
func (l *Load) repeat(interval time.Duration, call func(context.Context, client) error) {
	for _, c := range l.clients {
		l.running.Go(func() {
			for l.goesOnAfter(interval * time.Duration(len(l.clients))) {
				began := time.Now()
				// Each failed write makes the history harder to judge.
				if l.pauses.Load() == 0 && c.connection.GetState() == connectivity.Ready && c.limited(call) != nil {
					time.Sleep(500 * time.Millisecond)
				}
				// A busy machine gets fewer calls.
				time.Sleep(min(2*time.Since(began), time.Second))
			}
		})
	}
}

// goesOnAfter waits for about a period. Half of the waits end together with those of others, so that the calls overlap.
func (l *Load) goesOnAfter(period time.Duration) bool {
	end := time.Now().Add(period/2 + rand.N(period))
	if rand.IntN(2) == 0 {
		end = end.Round(period)
	}
	select {
	case <-l.stopped:
		return false
	case <-time.After(time.Until(end)):
		return true
	}
}

// stayConnected reopens the connection that all callers share, because they only use it while it is ready.
func (c client) stayConnected() {
	for ; ; time.Sleep(reconnectPause) {
		c.connection.Connect()
	}
}

func (c client) limited(call func(context.Context, client) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	return call(ctx, c)
}

func (l *Load) next() client { return l.clients[int(l.turn.Add(1))%len(l.clients)] }

// overwriting returns a call that only takes room in the log, because it always replaces the same job.
func overwriting(size int) func(context.Context, client) error {
	data := make([]byte, size)
	for index := range data {
		data[index] = byte(rand.Uint32())
	}
	return func(ctx context.Context, c client) error {
		return c.put(ctx, job{app: "large", name: "large", due: distant, data: string(data), overwrites: true})
	}
}

// Pause makes no calls for a while.
func (l *Load) Pause(length time.Duration) {
	l.pauses.Add(1)
	defer l.pauses.Add(-1)
	time.Sleep(length)
}

// Burst writes one job after the other for a while, and returns how many were stored. Large ones come ten times slower.
func (l *Load) Burst(length time.Duration, areLarge bool) (stored int) {
	write, interval := overwriting(100), burstInterval
	if areLarge {
		write, interval = overwriting(largeSize), 10*burstInterval
	}
	ctx, cancel := context.WithTimeout(context.Background(), length)
	defer cancel()
	for ticks := time.Tick(interval); ctx.Err() == nil; <-ticks {
		if c := l.next(); c.connection.GetState() == connectivity.Ready && write(ctx, c) == nil {
			stored++
		}
	}
	return stored
}

// AddLargeJobs writes more than the log keeps, and then goes on slowly.
func (l *Load) AddLargeJobs() {
	write := overwriting(largeSize)
	for range 30 {
		// No rule is about these jobs, so a failure does not matter.
		_ = l.next().limited(write)
	}
	l.repeat(time.Second, write)
}

// Probe stores a job through the next replica.
func (l *Load) Probe() error { return l.next().limited(l.Ledger.add) }

// Audit looks for lost jobs through the next replica.
func (l *Load) Audit() error { return l.next().limited(l.Ledger.audit) }

// Finish ends the calls, and reads all jobs. It can be repeated.
func (l *Load) Finish() error {
	l.stop()
	l.running.Wait()
	if err := l.Audit(); err != nil {
		return err
	}
	return l.next().limited(l.History.readAll)
}

type job struct {
	app, name, due, data string
	overwrites           bool
	// Only for a recurring job.
	schedule, ttl string
	repeats       uint32
	neverGivesUp  bool
}

// optional returns nil for the zero value.
func optional[T comparable](value T) *T {
	if value == *new(T) {
		return nil
	}
	return &value
}

func metadata(app string) *api.JobMetadata {
	target := &api.JobTargetMetadata{Type: &api.JobTargetMetadata_Job{Job: &api.TargetJob{}}}
	return &api.JobMetadata{AppId: app, Namespace: namespace, Target: target}
}

func (c client) put(ctx context.Context, j job) error {
	content := &api.Job{DueTime: optional(j.due), Data: &anypb.Any{Value: []byte(j.data)}}
	content.Schedule, content.Ttl, content.Repeats = optional(j.schedule), optional(j.ttl), optional(j.repeats)
	if j.neverGivesUp {
		retries := &common.JobFailurePolicyConstant{Interval: durationpb.New(time.Second)}
		content.FailurePolicy = &common.JobFailurePolicy{Policy: &common.JobFailurePolicy_Constant{Constant: retries}}
	}
	_, err := c.ScheduleJob(ctx, &api.ScheduleJobRequest{Name: j.name, Job: content, Metadata: metadata(j.app), Overwrite: j.overwrites})
	return err
}
