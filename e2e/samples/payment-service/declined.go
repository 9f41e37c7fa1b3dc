package main

import (
	"errors"
	"time"

	"github.com/dapr/durabletask-go/workflow"
)

// addDeclined adds the workflows around an activity that always fails.
func addDeclined(registry *workflow.Registry) error {
	return errors.Join(
		registry.AddActivityN("debit", debit),
		registry.AddWorkflowN("gives-up", givesUp),
		registry.AddWorkflowN("loops", loops),
		registry.AddWorkflowN("delegates", delegates),
	)
}

func debit(workflow.ActivityContext) (any, error) { return nil, errors.New("the card is declined") }

// givesUp tries three times, and then rightly waits for another card.
func givesUp(ctx *workflow.WorkflowContext) (any, error) {
	policy := workflow.RetryPolicy{MaxAttempts: 3, InitialRetryInterval: time.Second}
	if ctx.CallActivity("debit", workflow.WithActivityRetryPolicy(&policy)).Await(nil) == nil {
		return nil, nil
	}
	return nil, ctx.WaitForExternalEvent("new-card", 24*time.Hour).Await(nil)
}

// loops tries for ever, with a successful activity and a timer after each attempt.
func loops(ctx *workflow.WorkflowContext) (any, error) {
	for ctx.CallActivity("debit").Await(nil) != nil {
		if err := errors.Join(ctx.CallActivity("reserve").Await(nil), ctx.CreateTimer(10*time.Second).Await(nil)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func delegates(ctx *workflow.WorkflowContext) (any, error) {
	return nil, ctx.CallChildWorkflow("loops").Await(nil)
}
