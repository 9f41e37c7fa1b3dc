package jobs

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	api "github.com/dapr/dapr/pkg/proto/scheduler/v1"
)

const (
	// A recurring job has so many ticks, which is more than a scheduler may take for a backlog that nobody has missed.
	tickCount  = 151
	tickPeriod = 30 * time.Millisecond
)

// Deliveries knows jobs that are due soon after they were written.
type Deliveries struct {
	receiver
	// A clock that is ahead makes a scheduler skip ticks as if they were from before the job.
	hasClockJumps bool
	last          atomic.Int64
	// The number of ticks of each acknowledged job.
	acknowledged sync.Map
	// The number of successful deliveries of each job, as *atomic.Int32.
	arrived sync.Map
}

// add stores a job without a failure policy that is due once. Every fifth job recurs instead.
func (d *Deliveries) add(ctx context.Context, c client) error {
	number := d.last.Add(1)
	name, due := fmt.Sprint("due-", number), time.Now().Add(3*time.Second).Format(time.RFC3339)
	j, expected := job{app: "due", name: name, due: due, data: name}, int32(1)
	if number%5 == 0 {
		j.due, j.schedule, j.repeats, expected = "", fmt.Sprint("@every ", tickPeriod), tickCount, tickCount
	}
	// A skipped tick does not count as a repetition, so only a TTL shows it. But the default policy ends with the TTL.
	if number%10 == 0 && !d.hasClockJumps {
		j.repeats, j.ttl, j.neverGivesUp = 0, fmt.Sprint(tickCount*tickPeriod), true
	}
	err := c.put(ctx, j)
	if err == nil {
		d.acknowledged.Store(name, expected)
	}
	return err
}

func (d *Deliveries) arrivals(name string) *atomic.Int32 {
	count, _ := d.arrived.LoadOrStore(name, new(atomic.Int32))
	return count.(*atomic.Int32)
}

// followLists receives jobs from the replicas of the last list, as daprd 1.19 does. Any replica may send the lists.
func (d *Deliveries) followLists(clients []client) {
	closeStreams := func() {}
	for ; ; time.Sleep(time.Second) {
		lists, err := clients[rand.IntN(len(clients))].WatchHosts(context.Background(), &api.WatchHostsRequest{})
		for err == nil {
			var list *api.WatchHostsResponse
			if list, err = lists.Recv(); err == nil {
				closeStreams()
				closeStreams = d.receiveFrom(list.GetHosts(), clients)
			}
		}
	}
}

// receiveFrom keeps a stream open to each of the hosts, until the returned function is called.
func (d *Deliveries) receiveFrom(hosts []*api.Host, clients []client) context.CancelFunc {
	log.Print("the sidecar gets the list ", hosts)
	ctx, cancel := context.WithCancel(context.Background())
	for _, host := range hosts {
		for _, c := range clients {
			if strings.HasSuffix(c.connection.Target(), "/"+host.GetAddress()) {
				go d.receive(ctx, c)
			}
		}
	}
	return cancel
}

// receive keeps a stream open while the sidecar runs, until ctx ends.
func (d *Deliveries) receive(ctx context.Context, c client) {
	for ; ctx.Err() == nil; time.Sleep(reconnectPause) {
		d.answer(ctx, c)
	}
}

// answer opens a stream, and answers its deliveries until it ends.
func (d *Deliveries) answer(ctx context.Context, c client) {
	ctx, cancel := d.whileSidecarRuns(ctx)
	defer cancel()
	stream, err := c.WatchJobs(ctx)
	if err != nil {
		return
	}
	initial := &api.WatchJobsRequestInitial{AppId: "due", Namespace: namespace}
	request := &api.WatchJobsRequest{WatchJobRequestType: &api.WatchJobsRequest_Initial{Initial: initial}}
	for stream.Send(request) == nil {
		delivery, err := stream.Recv()
		if err != nil {
			return
		}
		result := &api.WatchJobsRequestResult{Id: delivery.GetId()}
		if d.isAppDown.Load() {
			result.Status = api.WatchJobsRequestResultStatus_FAILED
		} else {
			d.arrivals(string(delivery.GetData().GetValue())).Add(1)
		}
		request = &api.WatchJobsRequest{WatchJobRequestType: &api.WatchJobsRequest_Result{Result: result}}
	}
}

// Check fails while a tick of an acknowledged job has not arrived.
func (d *Deliveries) Check() error {
	for name, expected := range d.acknowledged.Range {
		if arrived := d.arrivals(name.(string)).Load(); arrived < expected.(int32) {
			return fmt.Errorf("%d of the %d ticks of the job %s have arrived", arrived, expected, name)
		}
	}
	return nil
}
