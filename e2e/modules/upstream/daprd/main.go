// Command daprd starts the runtime of upstream's sidecar with only the components that the tests use.
//
// It replaces upstream's cmd/daprd, which links about 150 components and needs a fork of Pulsar that the module proxy
// lacks. Flags, log lines and exit codes are those of upstream's program.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/dapr/dapr/cmd/daprd/options"
	"github.com/dapr/dapr/pkg/buildinfo"
	"github.com/dapr/dapr/pkg/healthz"
	"github.com/dapr/dapr/pkg/modes"
	"github.com/dapr/dapr/pkg/runtime"
	"github.com/dapr/dapr/pkg/security"
	"github.com/dapr/kit/concurrency"
	"github.com/dapr/kit/logger"
	"go.uber.org/automaxprocs/maxprocs"
)

// Both loggers must exist before the flags are applied to all loggers.
var (
	log          = logger.NewLogger("dapr.runtime")
	componentLog = logger.NewLogger("dapr.contrib")
)

func main() {
	// If the CPU limit of the container is unreadable, Go's default applies.
	_, _ = maxprocs.Set()

	flags, err := options.New(os.Args[1:])
	switch {
	case err != nil:
		log.Fatalf("Failed to parse flags: %v", err)
	case flags.RuntimeVersion:
		fmt.Println(buildinfo.Version())
	case flags.BuildInfo:
		fmt.Println("Version:", buildinfo.Version())
		fmt.Println("Git Commit:", buildinfo.Commit())
		fmt.Println("Git Version:", buildinfo.GitVersion())
	case flags.WaitCommand:
		runtime.WaitUntilDaprOutboundReady(flags.DaprHTTPPort)
	default:
		serve(flags)
	}
}

// serve runs the sidecar until a signal or the shutdown API ends it.
func serve(flags *options.Options) {
	flags.Logger.SetAppID(flags.AppID)
	if err := logger.ApplyOptionsToLoggers(&flags.Logger); err != nil {
		log.Fatal(err)
	}
	log.Infof("Starting Dapr Runtime -- version %s -- commit %s", buildinfo.Version(), buildinfo.Commit())
	log.Infof("Log level set to: %s", flags.Logger.OutputLevel)

	registerComponents()
	if err := untilShutdown(func(ctx context.Context) error { return runOnce(ctx, flags) }); err != nil {
		log.Fatalf("Fatal error from runtime: %s", err)
	}
	log.Info("Daprd shutdown gracefully")
}

// runOnce gets a certificate from sentry, and runs one runtime with it until ctx ends.
func runOnce(ctx context.Context, flags *options.Options) error {
	health := healthz.New()
	identity, err := security.New(ctx, security.Options{
		AppID:                   flags.AppID,
		ControlPlaneNamespace:   flags.ControlPlaneNamespace,
		ControlPlaneTrustDomain: flags.ControlPlaneTrustDomain,
		Healthz:                 health,
		JwtAudiences:            flags.SentryRequestJwtAudiences,
		MTLSEnabled:             flags.EnableMTLS,
		Mode:                    modes.DaprMode(flags.Mode),
		SentryAddress:           flags.SentryAddress,
		TrustAnchors:            flags.TrustAnchors,
	})
	if err != nil {
		return err
	}
	runRuntime := func(ctx context.Context) error {
		handler, err := identity.Handler(ctx)
		if err != nil {
			return err
		}
		config := runtimeConfig(flags, handler, health)
		stopMeter := setMeter(&config.Metrics)
		defer stopMeter()
		sidecar, err := runtime.FromConfig(ctx, config)
		if err != nil {
			return err
		}
		return sidecar.Run(ctx)
	}
	return concurrency.NewRunnerManager(identity.Run, runRuntime).Run(ctx)
}
