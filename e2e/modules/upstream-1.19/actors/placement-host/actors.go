package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/dapr/dapr/pkg/actors/api"
	"github.com/dapr/dapr/pkg/actors/internal/placement"
	"github.com/dapr/dapr/pkg/actors/internal/reentrancystore"
	"github.com/dapr/dapr/pkg/actors/internal/timers"
	"github.com/dapr/dapr/pkg/actors/table"
	"github.com/dapr/dapr/pkg/actors/targets"
	pb "github.com/dapr/dapr/pkg/proto/scheduler/v1"
)

// betweenCalls is the pause after each actor was called once.
const betweenCalls = 100 * time.Millisecond

// actors is the application. Upstream's table activates and halts its actors through targets.Factory.
type actors struct {
	given   settings
	journal *journal
	table   table.Interface
}

func newActors(given settings, journal *journal) *actors {
	a := &actors{given: given, journal: journal}
	a.table = table.New(table.Options{
		ReentrancyStore: reentrancystore.New(),
		Timers:          func() timers.Storage { return actorTimers{actors: a} },
	})
	a.table.RegisterActorTypes(table.RegisterActorTypeOptions{
		Factories: []table.ActorTypeFactory{{Type: given.actorType, Factory: a}},
	})
	return a
}

func (a *actors) callAll(ctx context.Context, client placement.Interface) error {
	for {
		for number := range a.given.actors {
			a.call(ctx, client, strconv.Itoa(number))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(betweenCalls):
		}
	}
}

// call holds the claim of the lookup while it activates the actor, as upstream's router does.
func (a *actors) call(ctx context.Context, client placement.Interface, actor string) {
	owner, claim, release, err := client.LookupActor(ctx, &api.LookupActorRequest{ActorType: a.given.actorType, ActorID: actor})
	if err != nil {
		a.journal.lookedUp(actor, "")
		return
	}
	defer release(nil)
	if owner.Local {
		if _, err := a.table.GetOrCreate(claim, a.given.actorType, actor); err != nil {
			a.journal.lookedUp(actor, "")
			return
		}
	}
	a.journal.lookedUp(actor, owner.Address)
}

// GetOrCreate returns no target, because nothing invokes one.
func (a *actors) GetOrCreate(actor string) targets.Interface {
	a.journal.activate(actor)
	return nil
}

func (a *actors) Exists(actor string) bool { return slices.Contains(a.journal.activeActors(), actor) }

func (a *actors) Len() int { return len(a.journal.activeActors()) }

func (a *actors) HaltAll(ctx context.Context) error {
	a.journal.halted()
	return a.HaltNonHosted(ctx, func(*api.LookupActorRequest) bool { return false })
}

func (a *actors) HaltNonHosted(_ context.Context, isHosted func(*api.LookupActorRequest) bool) error {
	for _, actor := range a.journal.activeActors() {
		if !isHosted(&api.LookupActorRequest{ActorType: a.given.actorType, ActorID: actor}) {
			a.journal.deactivate(actor)
		}
	}
	return nil
}

func (a *actors) scheduleReminders(ctx context.Context, scheduler pb.SchedulerClient) error {
	for number := range a.given.actors {
		actor := &pb.TargetActorReminder{Type: a.given.actorType, Id: strconv.Itoa(number)}
		_, err := scheduler.ScheduleJob(ctx, &pb.ScheduleJobRequest{
			Name: "reminder", Overwrite: true, Job: &pb.Job{Schedule: new("@every 10s"), DueTime: new("0s")},
			Metadata: &pb.JobMetadata{
				Namespace: a.given.namespace, AppId: a.given.appID,
				Target: &pb.JobTargetMetadata{Type: &pb.JobTargetMetadata_Actor{Actor: actor}},
			},
		})
		if err != nil {
			return fmt.Errorf("schedule the reminder of the actor %d: %w", number, err)
		}
	}
	return nil
}

func (a *actors) remind(_ context.Context, job *pb.WatchJobsResponse) error {
	if actor := job.GetMetadata().GetTarget().GetActor(); actor != nil {
		a.journal.reminded(actor.GetId())
	}
	return nil
}

// actorTimers stands for one timer of each active actor. Upstream's table decides which it deletes, and calls no other
// method. Upstream's storage of timers needs packages that cannot be built.
type actorTimers struct {
	timers.Storage
	*actors
}

func (t actorTimers) DeleteFunc(_ context.Context, isDeleted func(actorType, actor string) bool) {
	for _, actor := range t.journal.activeActors() {
		if isDeleted(t.given.actorType, actor) {
			t.journal.change(actor, func(active *activation) { active.TimerDeleted = now() })
		}
	}
}
