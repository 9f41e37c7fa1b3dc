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

// Deliveries knows jobs that are due once, soon after they were written.
type Deliveries struct {
	last                  atomic.Int64
	acknowledged, arrived sync.Map
}

func (d *Deliveries) add(ctx context.Context, c client) error {
	name, due := fmt.Sprint("due-", d.last.Add(1)), time.Now().Add(3*time.Second).Format(time.RFC3339)
	err := c.put(ctx, job{app: "due", name: name, due: due, data: name})
	if err == nil {
		d.acknowledged.Store(name, true)
	}
	return err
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

// receive keeps a stream open until ctx ends.
func (d *Deliveries) receive(ctx context.Context, c client) {
	for ; ctx.Err() == nil; time.Sleep(reconnectPause) {
		stream, err := c.WatchJobs(ctx)
		if err != nil {
			continue
		}
		initial := &api.WatchJobsRequestInitial{AppId: "due", Namespace: namespace}
		request := &api.WatchJobsRequest{WatchJobRequestType: &api.WatchJobsRequest_Initial{Initial: initial}}
		for stream.Send(request) == nil {
			delivery, err := stream.Recv()
			if err != nil {
				break
			}
			d.arrived.Store(string(delivery.GetData().GetValue()), true)
			result := &api.WatchJobsRequestResult{Id: delivery.GetId()}
			request = &api.WatchJobsRequest{WatchJobRequestType: &api.WatchJobsRequest_Result{Result: result}}
		}
	}
}

// Check fails while an acknowledged job has not arrived.
func (d *Deliveries) Check() error {
	for name := range d.acknowledged.Range {
		if _, hasArrived := d.arrived.Load(name); !hasArrived {
			return fmt.Errorf("the job %s has not arrived", name)
		}
	}
	return nil
}
