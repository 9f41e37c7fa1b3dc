// Command actor-sidecar stands in for a sidecar of 1.19 whose HTTP application hosts actors.
//
// The placement client, the actors with their locks and deactivation, and mTLS are upstream's code. The APIs, the router,
// the timers and the channel to the application are not, because upstream's need packages that cannot be built. State is not
// stored. The program takes the flags of daprd that the robustness checker passes, and ignores those that it does not need.
package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/dapr/dapr/pkg/actors/api"
	"github.com/dapr/dapr/pkg/actors/internal/placement"
	"github.com/dapr/dapr/pkg/actors/internal/reentrancystore"
	"github.com/dapr/dapr/pkg/actors/internal/timers"
	"github.com/dapr/dapr/pkg/actors/table"
	"github.com/dapr/dapr/pkg/api/grpc/manager"
	"github.com/dapr/dapr/pkg/healthz"
	"github.com/dapr/dapr/pkg/modes"
	pb "github.com/dapr/dapr/pkg/proto/scheduler/v1"
	"github.com/dapr/dapr/pkg/resiliency"
	"github.com/dapr/dapr/pkg/runtime/scheduler/jobstreams"
	"github.com/dapr/dapr/pkg/security"
	"github.com/dapr/dapr/pkg/security/consts"
	"github.com/dapr/kit/concurrency"
	"github.com/dapr/kit/logger"
	"github.com/dapr/kit/signals"
	"github.com/spf13/pflag"
)

// The defaults of daprd.
const (
	disseminationTimeout = 30 * time.Second
	startupTimeout       = 30 * time.Second
	jobStreams           = 3
	maxBodySize          = 4 << 20
	httpPort             = "3500"
)

var (
	log = logger.NewLogger("dapr.actor-sidecar")

	appID        = pflag.String("app-id", "", "")
	appHost      = pflag.String("app-channel-address", "127.0.0.1", "")
	appPort      = pflag.String("app-port", "", "")
	internalPort = pflag.Int("dapr-internal-grpc-port", 50002, "")
	sentry       = pflag.String("sentry-address", "", "")
	placements   = pflag.StringSlice("placement-host-address", nil, "")
	schedulers   = pflag.StringSlice("scheduler-host-address", nil, "")
)

func main() {
	pflag.CommandLine.ParseErrorsAllowlist.UnknownFlags = true
	pflag.Parse()
	if err := run(signals.Context()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	health := healthz.New()
	identity, err := security.New(ctx, security.Options{
		AppID: *appID, Mode: modes.StandaloneMode, MTLSEnabled: true, Healthz: health,
		SentryAddress: *sentry, TrustAnchors: []byte(os.Getenv(consts.TrustAnchorsEnvVar)),
		ControlPlaneNamespace: "default", ControlPlaneTrustDomain: "localhost",
	})
	if err != nil {
		return err
	}
	return concurrency.NewRunnerManager(identity.Run, func(ctx context.Context) error {
		handler, err := identity.Handler(ctx)
		if err != nil {
			return err
		}
		s := &sidecar{health: health, security: handler, host: os.Getenv("DAPR_HOST_IP")}
		if err := s.assemble(); err != nil {
			return err
		}
		return s.run(ctx)
	}).Run(ctx)
}

// sidecar has the parts of a runtime for actors.
type sidecar struct {
	health   healthz.Healthz
	security security.Handler
	// The IP address of this host.
	host string

	resiliency resiliency.Provider
	reentrancy *reentrancystore.Store
	table      table.Interface
	streams    *jobstreams.Streams
	placement  placement.Interface
	peers      *manager.Manager
	timers     actorTimers
}

func (s *sidecar) internalAddress() string {
	return net.JoinHostPort(s.host, strconv.Itoa(*internalPort))
}

func (s *sidecar) assemble() (err error) {
	namespace := security.CurrentNamespace()
	s.resiliency, s.reentrancy = resiliency.FromConfigurations(log), reentrancystore.New()
	s.table = table.New(table.Options{
		ReentrancyStore: s.reentrancy, Timers: func() timers.Storage { return &s.timers },
	})
	s.streams = jobstreams.New(jobstreams.Options{
		Namespace: namespace, AppID: *appID, ActorAddress: s.internalAddress(),
		Addresses: *schedulers, PlacementAddresses: *placements, Streams: jobStreams,
		Security: s.security, Healthz: s.health, Deliver: s.deliver,
	})
	s.placement, err = placement.New(placement.Options{
		Namespace: namespace, AppID: *appID, Hostname: s.host, Port: *internalPort,
		Addresses: *placements, Mode: modes.StandaloneMode, Security: s.security, Healthz: s.health,
		Table: s.table, Scheduler: s.streams, SchedulerPlacement: true, SchedulerLeadership: s.streams.Leadership,
		DisseminationTimeout: disseminationTimeout, PlacementStartupTimeout: startupTimeout,
	})
	s.peers = manager.NewManager(s.security, modes.StandaloneMode, &manager.AppChannelConfig{})
	return err
}

// run stops in upstream's order: all turns are cancelled while the placement client ends, and then the table closes.
func (s *sidecar) run(ctx context.Context) error {
	application := application{url: "http://" + net.JoinHostPort(*appHost, *appPort) + "/"}
	config, err := application.config(ctx)
	if err != nil {
		return fmt.Errorf("read the configuration of the application: %w", err)
	}
	if err := s.register(application, config); err != nil {
		return err
	}
	runners := concurrency.NewRunnerCloserManager(log, nil,
		s.streams.Run, s.placement.Run, s.serveHTTP, s.serveSidecars,
		func(ctx context.Context) error { return s.followHealth(ctx, application, config) },
	)
	if err := runners.AddCloser(s.table); err != nil {
		return err
	}
	return runners.Run(ctx)
}

func (s *sidecar) deliver(ctx context.Context, job *pb.WatchJobsResponse) error {
	actor := job.GetMetadata().GetTarget().GetActor()
	return s.remind(ctx, &api.Reminder{Name: job.GetName(), ActorType: actor.GetType(), ActorID: actor.GetId(), Data: job.GetData()})
}
