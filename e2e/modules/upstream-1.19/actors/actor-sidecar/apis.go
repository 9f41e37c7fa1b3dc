package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/dapr/dapr/pkg/actors/api"
	internal "github.com/dapr/dapr/pkg/proto/internals/v1"
	pb "github.com/dapr/dapr/pkg/proto/scheduler/v1"
	"github.com/dapr/dapr/pkg/security"
	"google.golang.org/grpc"
)

// serveHTTP serves those routes of daprd's HTTP API that the robustness checker uses.
func (s *sidecar) serveHTTP(ctx context.Context) error {
	routes := http.NewServeMux()
	for pattern, handle := range map[string]func(*http.Request) error{
		"/v1.0/healthz":                             s.checkHealth,
		"/v1.0/actors/{type}/{id}/method/{name}":    s.callMethod,
		"/v1.0/actors/{type}/{id}/state":            s.saveState,
		"/v1.0/actors/{type}/{id}/timers/{name}":    func(r *http.Request) error { return s.createTimer(ctx, r) },
		"/v1.0/actors/{type}/{id}/reminders/{name}": s.createReminder,
	} {
		routes.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if err := handle(r); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
	}
	server := &http.Server{Addr: net.JoinHostPort(s.host, httpPort), Handler: routes}
	context.AfterFunc(ctx, func() { server.Close() })
	if err := server.ListenAndServe(); ctx.Err() == nil {
		return err
	}
	return nil
}

func (s *sidecar) checkHealth(*http.Request) error {
	if !s.health.IsReady() {
		return fmt.Errorf("waiting for %v", s.health.GetUnhealthyTargets())
	}
	return nil
}

func (s *sidecar) callMethod(r *http.Request) error {
	body, err := io.ReadAll(r.Body)
	if err == nil {
		request := internal.NewInternalInvokeRequest(r.PathValue("name")).WithActor(r.PathValue("type"), r.PathValue("id"))
		_, err = s.call(r.Context(), request.WithHTTPExtension(r.Method, "").WithData(body))
	}
	return err
}

// saveState waits for the placement client as upstream's state operations do, and then stores nothing.
func (s *sidecar) saveState(r *http.Request) error {
	// The server notices a closed connection only after the whole body was read.
	_, _ = io.Copy(io.Discard, r.Body)
	_, release, err := s.placement.Lock(r.Context(), r.PathValue("type"))
	if err != nil {
		return err
	}
	defer release(nil)
	if !s.table.ActorExists(r.PathValue("type"), r.PathValue("id")) {
		return errors.New("the actor is not active here")
	}
	return nil
}

// createTimer starts a timer that lasts at most as long as the context.
func (s *sidecar) createTimer(ctx context.Context, r *http.Request) error {
	var asked api.CreateTimerRequest
	if err := json.NewDecoder(r.Body).Decode(&asked); err != nil {
		return err
	}
	asked.ActorType, asked.ActorID, asked.Name = r.PathValue("type"), r.PathValue("id"), r.PathValue("name")
	timer, err := asked.NewReminder(time.Now())
	if err == nil {
		timer.IsTimer = true
		go s.timers.run(ctx, timer, s.remind)
	}
	return err
}

// createReminder accepts a period only as a duration, such as 3s.
func (s *sidecar) createReminder(r *http.Request) error {
	var asked api.CreateReminderRequest
	if err := json.NewDecoder(r.Body).Decode(&asked); err != nil {
		return err
	}
	job := &pb.Job{DueTime: &asked.DueTime, Data: asked.Data}
	if asked.Period != "" {
		job.Schedule = new("@every " + asked.Period)
	}
	actor := &pb.TargetActorReminder{Type: r.PathValue("type"), Id: r.PathValue("id")}
	_, err := s.streams.Client.ScheduleJob(r.Context(), &pb.ScheduleJobRequest{
		Name: r.PathValue("name"), Overwrite: true, Job: job,
		Metadata: &pb.JobMetadata{
			Namespace: security.CurrentNamespace(), AppId: *appID,
			Target: &pb.JobTargetMetadata{Type: &pb.JobTargetMetadata_Actor{Actor: actor}},
		},
	})
	return err
}

// serveSidecars takes the calls and reminders that other sidecars forward to this one.
func (s *sidecar) serveSidecars(ctx context.Context) error {
	listener, err := net.Listen("tcp", s.internalAddress())
	if err != nil {
		return err
	}
	server := grpc.NewServer(s.security.GRPCServerOptionMTLS())
	internal.RegisterServiceInvocationServer(server, forwarded{sidecar: s})
	context.AfterFunc(ctx, server.Stop)
	return server.Serve(listener)
}
