package main

import "github.com/dapr/durabletask-go/workflow"

// outsource is a workflow that runs `carry` as its child in the app that its
// input names. It fails if that app's access policy refuses the child.
func outsource(ctx *workflow.WorkflowContext) (any, error) {
	var app string
	if err := ctx.GetInput(&app); err != nil {
		return nil, err
	}
	child := ctx.CallChildWorkflow("carry", workflow.WithChildWorkflowAppID(app), workflow.WithChildWorkflowInput(1))
	return nil, child.Await(nil)
}
