package main

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	injector "github.com/dapr/dapr/pkg/injector/consts"
	"github.com/dapr/dapr/pkg/modes"
	"github.com/dapr/dapr/pkg/security"
	"github.com/dapr/dapr/pkg/security/consts"
	"github.com/dapr/dapr/utils"
	"github.com/spf13/pflag"
)

type settings struct {
	namespace, appID, mode string
	hostname               string
	internalPort           int
	publicAddress          string

	placements, schedulers               []string
	jobStreams                           uint
	disseminationTimeout, startupTimeout time.Duration

	mtls                                       bool
	sentry, controlPlaneNamespace, trustDomain string
	trustAnchors                               []byte

	actorType string
	actors    int
}

// parseSettings reads the flags and variables, which have the names and defaults of daprd.
func parseSettings() (settings, error) {
	s := settings{
		namespace:    security.CurrentNamespace(),
		trustAnchors: []byte(os.Getenv(consts.TrustAnchorsEnvVar)),
		actorType:    cmp.Or(os.Getenv("ACTOR_TYPE"), "Probe"),
	}
	schedulers := strings.FieldsFunc(os.Getenv(injector.SchedulerHostAddressDNSAEnvVar), func(c rune) bool { return c == ',' })
	flags := pflag.NewFlagSet("placement-host", pflag.ExitOnError)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	flags.StringVar(&s.appID, "app-id", "placement-host", "")
	flags.StringVar(&s.mode, "mode", string(modes.StandaloneMode), "")
	flags.IntVar(&s.internalPort, "dapr-internal-grpc-port", 50002, "only a part of the name of this host")
	publicHost := flags.String("dapr-public-listen-address", "", "")
	publicPort := flags.String("dapr-public-port", "3501", "")
	flags.StringSliceVar(&s.placements, "placement-host-address", nil, "")
	actorsService := flags.String("actors-service", "", "")
	flags.StringSliceVar(&s.schedulers, "scheduler-host-address", schedulers, "")
	flags.UintVar(&s.jobStreams, "scheduler-job-streams", 3, "")
	flags.DurationVar(&s.disseminationTimeout, "actors-disseminate-timeout", 30*time.Second, "")
	flags.DurationVar(&s.startupTimeout, "actors-placement-startup-timeout", 30*time.Second, "")
	flags.BoolVar(&s.mtls, "enable-mtls", false, "")
	flags.StringVar(&s.sentry, "sentry-address", "", "")
	flags.StringVar(&s.controlPlaneNamespace, "control-plane-namespace", cmp.Or(os.Getenv(consts.ControlPlaneNamespaceEnvVar), "default"), "")
	flags.StringVar(&s.trustDomain, "control-plane-trust-domain", cmp.Or(os.Getenv(consts.ControlPlaneTrustDomainEnvVar), "localhost"), "")
	err := flags.Parse(os.Args[1:])
	if err != nil {
		return s, err
	}
	if addresses, isPlacement := strings.CutPrefix(*actorsService, "placement:"); isPlacement {
		s.placements = strings.Split(addresses, ",")
	}
	s.publicAddress = net.JoinHostPort(*publicHost, *publicPort)
	if s.actors, err = strconv.Atoi(cmp.Or(os.Getenv("ACTORS"), "60")); err != nil {
		return s, fmt.Errorf("ACTORS must be a number: %w", err)
	}
	s.hostname, err = utils.GetHostAddress()
	return s, err
}
