package main

import (
	"strings"
	"time"

	"github.com/dapr/durabletask-go/workflow"
)

// largestMessage is the size of the largest work item that the worker accepts.
const largestMessage = 256 << 20

// carry is a workflow that gives the activity `measure` a text of as many bytes
// as its own input says. It returns the number of bytes that arrived.
func carry(ctx *workflow.WorkflowContext) (any, error) {
	var sent, arrived int
	if err := ctx.GetInput(&sent); err != nil {
		return nil, err
	}
	err := ctx.CallActivity("measure", workflow.WithActivityInput(strings.Repeat("x", sent))).Await(&arrived)
	return arrived, err
}

// ponder is like carry, but each of its turns takes 1.5 s, as in a busy app.
func ponder(ctx *workflow.WorkflowContext) (any, error) {
	time.Sleep(1500 * time.Millisecond)
	return carry(ctx)
}

func measure(ctx workflow.ActivityContext) (any, error) {
	var text string
	err := ctx.GetInput(&text)
	return len(text), err
}
