//go:build !before_1_19

package main

import (
	"fmt"

	"github.com/dapr/dapr/pkg/acl/workflow"
	api "github.com/dapr/dapr/pkg/apis/workflowaccesspolicy/v1alpha1"
	"github.com/dapr/durabletask-go/api/protos"
	"google.golang.org/protobuf/proto"
)

func evaluate(policies *workflow.CompiledPolicies, call request) (verdict, error) {
	history := &protos.PropagatedHistory{}
	for _, happened := range call.History {
		chunk, err := chunkOf(happened)
		if err != nil {
			return verdict{}, err
		}
		history.Chunks = append(history.Chunks, chunk)
	}
	allowed, reason := policies.Evaluate(call.Caller, call.Type, call.Operation, call.Name, history, call.Signing)
	return verdict{Allowed: allowed, Reason: string(reason)}, nil
}

// chunkOf returns the records that an event leaves in a history. A completion refers to its start, so it has both.
func chunkOf(happened event) (*protos.PropagatedHistoryChunk, error) {
	activity := &protos.HistoryEvent{EventType: &protos.HistoryEvent_TaskScheduled{
		TaskScheduled: &protos.TaskScheduledEvent{Name: happened.Name},
	}}
	child := &protos.HistoryEvent{EventType: &protos.HistoryEvent_ChildWorkflowInstanceCreated{
		ChildWorkflowInstanceCreated: &protos.ChildWorkflowInstanceCreatedEvent{Name: happened.Name},
	}}
	records, isKnown := map[api.RequiredEventType][]*protos.HistoryEvent{
		api.RequiredEventTypeActivityStarted: {activity},
		api.RequiredEventTypeActivityCompleted: {activity, {EventType: &protos.HistoryEvent_TaskCompleted{
			TaskCompleted: &protos.TaskCompletedEvent{},
		}}},
		api.RequiredEventTypeWorkflowStarted: {child},
		api.RequiredEventTypeWorkflowCompleted: {child, {EventType: &protos.HistoryEvent_ChildWorkflowInstanceCompleted{
			ChildWorkflowInstanceCompleted: &protos.ChildWorkflowInstanceCompletedEvent{},
		}}},
		api.RequiredEventTypeEventRaised: {{EventType: &protos.HistoryEvent_EventRaised{
			EventRaised: &protos.EventRaisedEvent{Name: happened.Name},
		}}},
	}[api.RequiredEventType(happened.EventType)]
	if !isKnown {
		return nil, fmt.Errorf("request.history has the eventType %q, which `requires` does not allow", happened.EventType)
	}
	chunk := &protos.PropagatedHistoryChunk{AppId: happened.AppID}
	for _, record := range records {
		raw, err := proto.Marshal(record)
		if err != nil {
			return nil, err
		}
		chunk.RawEvents = append(chunk.RawEvents, raw)
	}
	return chunk, nil
}
