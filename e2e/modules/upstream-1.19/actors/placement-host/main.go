// Command placement-host stands in for a sidecar of 1.19 whose application hosts actors.
//
// The placement client with its choice of the protocol, the table of actors and mTLS are upstream's code.
// The program takes the flags and variables of daprd and ignores those that it does not need, so it also runs as the
// injected sidecar of a pod. It calls the actors 0 to ACTORS-1 of ACTOR_TYPE again and again. Those that it owns become
// active, each with a timer. It forwards no call to another host.
//
// On the public port, GET /report returns a report, and POST /reminders gives each actor a recurring reminder.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strconv"

	"github.com/dapr/dapr/pkg/actors/internal/placement"
	"github.com/dapr/dapr/pkg/healthz"
	"github.com/dapr/dapr/pkg/modes"
	"github.com/dapr/dapr/pkg/runtime/scheduler/jobstreams"
	"github.com/dapr/dapr/pkg/security"
	"github.com/dapr/kit/concurrency"
	"github.com/dapr/kit/logger"
	"github.com/dapr/kit/signals"
)

var log = logger.NewLogger("dapr.placement-host")

func main() {
	given, err := parseSettings()
	if err == nil {
		err = run(signals.Context(), given)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, given settings) error {
	health := healthz.New()
	identity, err := security.New(ctx, security.Options{
		AppID: given.appID, Mode: modes.DaprMode(given.mode), MTLSEnabled: given.mtls, Healthz: health,
		SentryAddress: given.sentry, TrustAnchors: given.trustAnchors,
		ControlPlaneNamespace: given.controlPlaneNamespace, ControlPlaneTrustDomain: given.trustDomain,
	})
	if err != nil {
		return err
	}
	return concurrency.NewRunnerManager(identity.Run, func(ctx context.Context) error {
		handler, err := identity.Handler(ctx)
		if err != nil {
			return err
		}
		return hostActors(ctx, given, handler, health)
	}).Run(ctx)
}

func hostActors(ctx context.Context, given settings, handler security.Handler, health healthz.Healthz) error {
	address := net.JoinHostPort(given.hostname, strconv.Itoa(given.internalPort))
	actors := newActors(given, newJournal(address))
	streams := jobstreams.New(jobstreams.Options{
		Namespace: given.namespace, AppID: given.appID, ActorAddress: address,
		Addresses: given.schedulers, PlacementAddresses: given.placements, Streams: given.jobStreams,
		Security: handler, Healthz: health, Deliver: actors.remind,
	})
	client, err := placement.New(placement.Options{
		Namespace: given.namespace, AppID: given.appID, Hostname: given.hostname, Port: given.internalPort,
		Addresses: given.placements, Mode: modes.DaprMode(given.mode), Security: handler, Healthz: health,
		Table: actors.table, Scheduler: streams,
		SchedulerPlacement: len(given.schedulers) > 0, SchedulerLeadership: streams.Leadership,
		DisseminationTimeout: given.disseminationTimeout, PlacementStartupTimeout: given.startupTimeout,
	})
	if err != nil {
		return err
	}
	routes := http.NewServeMux()
	routes.HandleFunc("GET /v1.0/healthz", func(w http.ResponseWriter, _ *http.Request) {
		if !health.IsReady() {
			http.Error(w, fmt.Sprint("waiting for ", health.GetUnhealthyTargets()), http.StatusInternalServerError)
		}
	})
	routes.HandleFunc("GET /report", func(w http.ResponseWriter, _ *http.Request) {
		now := actors.journal.report()
		now.Ready = client.Ready()
		now.Leader, _, _ = streams.Leadership.Leader()
		// The caller notices an incomplete answer.
		_ = json.NewEncoder(w).Encode(now)
	})
	routes.HandleFunc("POST /reminders", func(w http.ResponseWriter, r *http.Request) {
		if err := actors.scheduleReminders(r.Context(), streams.Client); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	return concurrency.NewRunnerManager(
		streams.Run,
		client.Run,
		func(ctx context.Context) error { return actors.callAll(ctx, client) },
		func(ctx context.Context) error { return serve(ctx, given.publicAddress, routes) },
	).Run(ctx)
}

func serve(ctx context.Context, address string, routes http.Handler) error {
	server := &http.Server{Addr: address, Handler: routes}
	context.AfterFunc(ctx, func() { server.Close() })
	if err := server.ListenAndServe(); ctx.Err() == nil {
		return err
	}
	return nil
}
