package main

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/dapr/durabletask-go/workflow"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"samples/internal/sidecar"
)

// checkout reserves an order, waits for its approval, and ships it.
func checkout(ctx *workflow.WorkflowContext) (any, error) {
	if err := ctx.CallActivity("reserve").Await(nil); err != nil {
		return nil, err
	}
	if err := ctx.WaitForExternalEvent("approved", time.Hour).Await(nil); err != nil {
		return nil, err
	}
	return nil, ctx.CallActivity("ship").Await(nil)
}

func pretend(workflow.ActivityContext) (any, error) { return "done", nil }

// startWorker connects in the background, because the sidecar waits for the application's port.
func startWorker(ctx context.Context) error {
	registry := workflow.NewRegistry()
	conn, err := grpc.NewClient(sidecar.GRPCAddress(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
	err = errors.Join(err,
		registry.AddWorkflowN("checkout", checkout),
		registry.AddActivityN("reserve", pretend),
		registry.AddActivityN("ship", pretend))
	if err != nil {
		return err
	}
	go func() {
		for client := workflow.NewClient(conn); ctx.Err() == nil; time.Sleep(time.Second) {
			err := client.StartWorker(ctx, registry)
			if err == nil {
				return // the client itself reconnects
			}
			slog.Info("workflow worker not connected yet", "error", err)
		}
	}()
	return nil
}
