// Package jobstreams connects to the schedulers as upstream's sidecar does.
//
// The list of hosts, the placement leader and the connections are upstream's code. The WatchJobs streams are not,
// because upstream's need packages that cannot be built.
package jobstreams

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/dapr/dapr/pkg/healthz"
	pb "github.com/dapr/dapr/pkg/proto/scheduler/v1"
	"github.com/dapr/dapr/pkg/runtime/scheduler/client"
	"github.com/dapr/dapr/pkg/runtime/scheduler/internal/clients"
	"github.com/dapr/dapr/pkg/runtime/scheduler/internal/clients/wrapper"
	"github.com/dapr/dapr/pkg/runtime/scheduler/internal/loops"
	"github.com/dapr/dapr/pkg/runtime/scheduler/internal/loops/hosts"
	"github.com/dapr/dapr/pkg/runtime/scheduler/internal/watchhosts"
	"github.com/dapr/dapr/pkg/runtime/scheduler/leadership"
	"github.com/dapr/dapr/pkg/security"
	"github.com/dapr/kit/concurrency"
	"github.com/dapr/kit/events/loop"
	"github.com/dapr/kit/logger"
)

// pause is the mean time after which the sidecar replaces a stream.
const pause = 500 * time.Millisecond

var log = logger.NewLogger("dapr.runtime.scheduler.jobstreams")

type Options struct {
	Namespace, AppID string
	// ActorAddress is the address of this host in placement's tables.
	ActorAddress       string
	Addresses          []string
	PlacementAddresses []string
	// Streams is the number of WatchJobs streams to each scheduler.
	Streams  uint
	Security security.Handler
	Healthz  healthz.Healthz
	// Deliver runs a job. Jobs run side by side, and are cancelled when their stream ends.
	Deliver func(context.Context, *pb.WatchJobsResponse) error
}

type Streams struct {
	// Leadership is what the list of hosts says about placement.
	Leadership *leadership.Leadership
	// Client calls any scheduler.
	Client client.Interface

	options Options
	watch   *watchhosts.WatchHosts
	hosts   loop.Interface[loops.EventHost]
	events  loop.Interface[loops.EventConn]

	// Only Handle uses these.
	connected  loops.Connect
	actorTypes []string
	stop       func()
}

func New(options Options) *Streams {
	callers := clients.New(clients.Options{Security: options.Security})
	s := &Streams{
		Leadership: leadership.New(), Client: wrapper.New(wrapper.Options{Clients: callers}),
		options: options, stop: func() {},
	}
	s.events = loop.New[loops.EventConn](16).NewLoop(s)
	s.hosts = hosts.New(hosts.Options{Security: options.Security, Connector: s.events, StreamN: options.Streams})
	s.watch = watchhosts.New(watchhosts.Options{
		Addresses: options.Addresses, Healthz: options.Healthz, Security: options.Security,
		Clients: callers, HostLoop: s.hosts, Leadership: s.Leadership,
	})
	return s
}

func (s *Streams) Run(ctx context.Context) error {
	return concurrency.NewRunnerManager(s.events.Run, s.hosts.Run, s.watch.Run, func(ctx context.Context) error {
		<-ctx.Done()
		s.hosts.Close(new(loops.Close))
		s.events.Close(new(loops.Close))
		return nil
	}).Run(ctx)
}

// ReloadActorTypes is called by the placement client after each round.
func (s *Streams) ReloadActorTypes(actorTypes []string) {
	s.events.Enqueue(&loops.Reconnect{ActorTypes: new(slices.Sorted(slices.Values(actorTypes)))})
}

// Handle replaces the streams when the schedulers or the actor types have changed.
func (s *Streams) Handle(ctx context.Context, event loops.EventConn) error {
	switch event := event.(type) {
	case *loops.Reconnect:
		if slices.Equal(s.actorTypes, *event.ActorTypes) {
			return nil
		}
		s.stop()
		s.actorTypes = *event.ActorTypes
	case *loops.Connect:
		s.disconnect()
		s.connected = *event
	default:
		s.disconnect()
	}
	ctx, cancel := context.WithCancel(ctx)
	var streams sync.WaitGroup
	initial := s.initial()
	for _, scheduler := range s.connected.Clients {
		streams.Go(func() { s.keepOpen(ctx, scheduler, initial) })
	}
	s.stop = func() { cancel(); streams.Wait() }
	return nil
}

func (s *Streams) disconnect() {
	s.stop()
	for _, closeConnection := range s.connected.CloseConns {
		closeConnection()
	}
	s.connected = loops.Connect{}
}

// initial is the first message of a sidecar whose application is healthy.
func (s *Streams) initial() *pb.WatchJobsRequest {
	initial := &pb.WatchJobsRequestInitial{
		Namespace: s.options.Namespace, AppId: s.options.AppID,
		AcceptJobTypes:             []pb.JobTargetType{pb.JobTargetType_JOB_TARGET_TYPE_JOB},
		SupportsSchedulerPlacement: true, PlacementAddresses: s.options.PlacementAddresses,
	}
	if len(s.actorTypes) > 0 {
		initial.AcceptJobTypes = append(initial.AcceptJobTypes, pb.JobTargetType_JOB_TARGET_TYPE_ACTOR_REMINDER)
		initial.ActorTypes, initial.ActorAddress = s.actorTypes, &s.options.ActorAddress
	}
	return &pb.WatchJobsRequest{WatchJobRequestType: &pb.WatchJobsRequest_Initial{Initial: initial}}
}

func (s *Streams) keepOpen(ctx context.Context, scheduler pb.SchedulerClient, initial *pb.WatchJobsRequest) {
	for ctx.Err() == nil {
		log.Debugf("A stream of jobs has ended: %v", s.answer(ctx, scheduler, initial))
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

func (s *Streams) answer(ctx context.Context, scheduler pb.SchedulerClient, initial *pb.WatchJobsRequest) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := scheduler.WatchJobs(ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(initial); err != nil {
		return err
	}
	for sending := new(sync.Mutex); ; {
		job, err := stream.Recv()
		if err != nil {
			return err
		}
		go func() {
			result := &pb.WatchJobsRequestResult{Id: job.GetId(), Status: pb.WatchJobsRequestResultStatus_SUCCESS}
			if s.options.Deliver(ctx, job) != nil {
				result.Status = pb.WatchJobsRequestResultStatus_FAILED
			}
			sending.Lock()
			defer sending.Unlock()
			// A failure also ends Recv.
			_ = stream.Send(&pb.WatchJobsRequest{WatchJobRequestType: &pb.WatchJobsRequest_Result{Result: result}})
		}()
	}
}
