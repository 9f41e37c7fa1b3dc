package main

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/dapr/durabletask-go/api"
	"github.com/dapr/durabletask-go/workflow"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"samples/internal/arrivals"
	"samples/internal/sidecar"
	"samples/internal/web"
)

// settling runs the workflow `settle`: reserve, wait for the approval, charge.
// Each activity returns the name of its pod, so the result shows whether the pod
// was replaced between them.
type settling struct{ client *workflow.Client }

// reserved is the custom status of the workflow after its first activity.
const reserved = "reserved"

type settled struct {
	ReservedBy string `json:"reserved_by"`
	ApprovedBy string `json:"approved_by"`
	ChargedBy  string `json:"charged_by"`
}

// startSettling connects to the sidecar, and runs all workflows and activities of
// this program. Instalments are recorded in `seen`.
func startSettling(ctx context.Context, seen *arrivals.Log) (*settling, error) {
	conn, err := grpc.NewClient(sidecar.GRPCAddress(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(delayResults),
		// The pod can be ready while gRPC still pauses after an attempt that came before the sidecar listened.
		grpc.WithDefaultCallOptions(grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(largestMessage)))
	if err != nil {
		return nil, err
	}
	registry := workflow.NewRegistry()
	if err := errors.Join(
		registry.AddWorkflowN("settle", settle),
		registry.AddActivityN("reserve", podOfActivity),
		registry.AddActivityN("charge", podOfActivity),
		registry.AddWorkflowN("instalments", payInstalments),
		registry.AddActivityN("pay", pay(seen)),
		registry.AddWorkflowN("carry", carry),
		registry.AddWorkflowN("ponder", ponder),
		registry.AddActivityN("measure", measure),
		registry.AddWorkflowN("outsource", outsource),
		addDeclined(registry),
	); err != nil {
		return nil, err
	}
	s := &settling{client: workflow.NewClient(conn)}
	go s.work(ctx, registry)
	return s, nil
}

// delayResults sends the results of workflows and activities 50 ms later. daprd
// 1.16 hands out the work before it waits for the result, and drops a result that
// comes in between. Then the workflow never continues.
func delayResults(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	if strings.HasPrefix(method, "/TaskHubSidecarService/Complete") {
		time.Sleep(50 * time.Millisecond)
	}
	return call(ctx, method, request, reply, conn, options...)
}

// work connects the workflow worker to the sidecar. It retries, because the
// sidecar may start after the application.
func (s *settling) work(ctx context.Context, registry *workflow.Registry) {
	for ctx.Err() == nil {
		err := s.client.StartWorker(ctx, registry)
		if err == nil {
			slog.Info("workflow worker connected")
			return // the client itself reconnects
		}
		slog.Info("workflow worker not connected yet", "error", err)
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

func settle(ctx *workflow.WorkflowContext) (any, error) {
	var out settled
	if err := ctx.CallActivity("reserve").Await(&out.ReservedBy); err != nil {
		return nil, err
	}
	ctx.SetCustomStatus(reserved)
	if err := ctx.WaitForExternalEvent("approved", 10*time.Minute).Await(&out.ApprovedBy); err != nil {
		return nil, err
	}
	if err := ctx.CallActivity("charge").Await(&out.ChargedBy); err != nil {
		return nil, err
	}
	return out, nil
}

func podOfActivity(workflow.ActivityContext) (any, error) { return web.PodName(), nil }

func (s *settling) routes(mux *http.ServeMux) {
	mux.HandleFunc("POST /workflow/{id}/start", func(w http.ResponseWriter, r *http.Request) {
		_, err := s.client.ScheduleWorkflow(r.Context(), "settle", workflow.WithInstanceID(r.PathValue("id")))
		answer(w, map[string]string{"pod": web.PodName()}, err)
	})
	mux.HandleFunc("POST /workflow/{id}/approve", func(w http.ResponseWriter, r *http.Request) {
		err := s.client.RaiseEvent(r.Context(), r.PathValue("id"), "approved", workflow.WithEventPayload(web.PodName()))
		answer(w, map[string]string{"pod": web.PodName()}, err)
	})
	mux.HandleFunc("GET /workflow/{id}", s.status)
}

// status returns the state of a workflow, and whether its first activity has
// ended. The test then deletes the pod.
func (s *settling) status(w http.ResponseWriter, r *http.Request) {
	meta, err := s.client.FetchWorkflowMetadata(r.Context(), r.PathValue("id"), workflow.WithFetchPayloads(true))
	if errors.Is(err, api.ErrInstanceNotFound) {
		web.JSON(w, http.StatusNotFound, map[string]string{"error": err.Error()})
		return
	}
	if err != nil {
		answer(w, nil, err)
		return
	}
	answer(w, map[string]any{
		"pod": web.PodName(), "status": meta.String(), "output": meta.Output.GetValue(),
		"failure": meta.FailureDetails.GetErrorMessage(), "reserved": meta.CustomStatus.GetValue() == reserved,
	}, nil)
}

func answer(w http.ResponseWriter, value any, err error) {
	if err != nil {
		web.JSON(w, http.StatusInternalServerError, map[string]string{"error": err.Error()})
		return
	}
	web.JSON(w, http.StatusOK, value)
}
