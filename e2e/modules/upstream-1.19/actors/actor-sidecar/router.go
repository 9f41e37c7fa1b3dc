package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/dapr/dapr/pkg/actors/api"
	"github.com/dapr/dapr/pkg/actors/internal/timers"
	"github.com/dapr/dapr/pkg/actors/targets"
	internal "github.com/dapr/dapr/pkg/proto/internals/v1"
	"github.com/dapr/dapr/pkg/security"
	"google.golang.org/protobuf/types/known/emptypb"
)

// remoteHeader marks a call that another sidecar has forwarded.
const remoteHeader = "X-Dapr-Remote"

// turn is a request for an actor.
type turn struct {
	actorType, actorID string
	local              func(context.Context, targets.Interface) error
	// Nil if the request must not be forwarded.
	remote func(context.Context, internal.ServiceInvocationClient) error
}

// route runs a turn under the claim of its lookup, so that a drain waits for it and then cancels it. Unlike upstream's
// router, it makes only one attempt.
func (s *sidecar) route(ctx context.Context, t turn) error {
	owner, claim, release, err := s.placement.LookupActor(ctx, &api.LookupActorRequest{ActorType: t.actorType, ActorID: t.actorID})
	if err != nil {
		return err
	}
	if owner.Local {
		defer release(nil)
		actor, err := s.table.GetOrCreate(claim, t.actorType, t.actorID)
		if err != nil {
			return err
		}
		return t.local(claim, actor)
	}
	release(nil)
	if t.remote == nil {
		return errors.New("the actor has moved")
	}
	connection, done, err := s.peers.GetGRPCConnection(ctx, owner.Address, owner.AppID, security.CurrentNamespace())
	if err != nil {
		return err
	}
	defer done(false)
	return t.remote(ctx, internal.NewServiceInvocationClient(connection))
}

func (s *sidecar) call(ctx context.Context, request *internal.InternalInvokeRequest) (answer *internal.InternalInvokeResponse, err error) {
	t := turn{actorType: request.GetActor().GetActorType(), actorID: request.GetActor().GetActorId()}
	t.local = func(ctx context.Context, actor targets.Interface) (err error) {
		answer, err = actor.InvokeMethod(ctx, request)
		return err
	}
	if _, isRemote := request.GetMetadata()[remoteHeader]; !isRemote {
		t.remote = func(ctx context.Context, peer internal.ServiceInvocationClient) (err error) {
			answer, err = peer.CallActor(ctx, request)
			return err
		}
	}
	err = s.route(ctx, t)
	return answer, err
}

func (s *sidecar) remind(ctx context.Context, r *api.Reminder) error {
	t := turn{actorType: r.ActorType, actorID: r.ActorID}
	t.local = func(ctx context.Context, actor targets.Interface) error {
		if r.IsTimer {
			return actor.InvokeTimer(ctx, r)
		}
		return actor.InvokeReminder(ctx, r)
	}
	if !r.IsTimer && !r.IsRemote {
		t.remote = func(ctx context.Context, peer internal.ServiceInvocationClient) error {
			_, err := peer.CallActorReminder(ctx, &internal.Reminder{Name: r.Name, ActorType: r.ActorType, ActorId: r.ActorID, Data: r.Data})
			return err
		}
	}
	return s.route(ctx, t)
}

// forwarded serves the calls and reminders that other sidecars forward to this one.
type forwarded struct {
	internal.UnimplementedServiceInvocationServer
	sidecar *sidecar
}

func (f forwarded) CallActor(ctx context.Context, request *internal.InternalInvokeRequest) (*internal.InternalInvokeResponse, error) {
	request.Metadata = map[string]*internal.ListStringValue{remoteHeader: {Values: []string{"true"}}}
	return f.sidecar.call(ctx, request)
}

func (f forwarded) CallActorReminder(ctx context.Context, r *internal.Reminder) (*emptypb.Empty, error) {
	reminder := api.Reminder{Name: r.GetName(), ActorType: r.GetActorType(), ActorID: r.GetActorId(), Data: r.GetData(), IsRemote: true}
	return &emptypb.Empty{}, f.sidecar.remind(ctx, &reminder)
}

// actorTimers has the timers of the active actors. Upstream's table decides which it deletes, and calls no other method.
type actorTimers struct {
	timers.Storage
	// The latest *api.Reminder of each timer, by its key.
	all sync.Map
}

// run fires a timer until it is deleted or replaced, or has no further tick.
func (t *actorTimers) run(ctx context.Context, timer *api.Reminder, fire func(context.Context, *api.Reminder) error) {
	t.all.Store(timer.Key(), timer)
	defer t.all.CompareAndDelete(timer.Key(), timer)
	for due, isActive := timer.NextTick(); isActive; due, isActive = timer.NextTick() {
		time.Sleep(time.Until(due))
		if current, _ := t.all.Load(timer.Key()); current != timer {
			return
		}
		if err := fire(ctx, timer); err != nil {
			log.Debugf("The timer %s has failed: %v", timer.Key(), err)
		}
		if isDone := timer.TickExecuted(); isDone {
			return
		}
	}
}

func (t *actorTimers) DeleteFunc(_ context.Context, isDeleted func(actorType, actor string) bool) {
	for key, timer := range t.all.Range {
		if timer := timer.(*api.Reminder); isDeleted(timer.ActorType, timer.ActorID) {
			t.all.Delete(key)
		}
	}
}
