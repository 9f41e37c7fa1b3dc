package jobs

import (
	"context"
	"fmt"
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

// receive keeps a stream open, and thereby the connection that all callers share.
func (d *Deliveries) receive(c client) {
	for ; ; time.Sleep(300 * time.Millisecond) {
		stream, err := c.WatchJobs(context.Background())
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
