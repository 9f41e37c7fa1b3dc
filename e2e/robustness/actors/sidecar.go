package actors

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"robustness/bed"
)

const (
	configuration = `{"apiVersion": "dapr.io/v1alpha1", "kind": "Configuration", "metadata": {"name": "hosts"},
"spec": {"nameResolution": {"component": "kubernetes", "version": "v1"}}}`
	// The checker judges no state, so each sidecar may keep its own. Saving it needs a lookup of the actor all the same.
	actorStore = `{"apiVersion": "dapr.io/v1alpha1", "kind": "Component", "metadata": {"name": "actors"},
"spec": {"type": "state.in-memory", "version": "v1", "metadata": [{"name": "actorStateStore", "value": "true"}]}}`
)

func (f *Fleet) file(name string) string { return filepath.Join(f.options.Logs, "sidecar", name) }

func (f *Fleet) writeResources() {
	bed.Must(os.MkdirAll(f.file("resources"), 0o755))
	bed.Must(os.WriteFile(f.file("configuration.yaml"), []byte(configuration), 0o644))
	bed.Must(os.WriteFile(f.file("resources/actors.yaml"), []byte(actorStore), 0o644))
}

// sidecar returns the command of a host's daprd. All settings of actors are daprd's defaults.
func (f *Fleet) sidecar(h *host, appPort int) *exec.Cmd {
	// A sidecar takes the first address that answers, where a Service would choose any.
	placement := slices.Clone(f.options.Placement)
	rand.Shuffle(len(placement), func(i, j int) { placement[i], placement[j] = placement[j], placement[i] })
	command := h.node.Command(context.Background(), filepath.Join(f.options.Sidecars, "daprd-"+h.Release),
		"--app-id="+h.App.ID, "--app-channel-address="+bed.RouterIP, fmt.Sprint("--app-port=", appPort),
		"--enable-app-health-check", "--app-health-probe-interval=1", "--app-health-probe-timeout=1000", "--app-health-threshold=2",
		"--config="+f.file("configuration.yaml"), "--resources-path="+f.file("resources"),
		"--dapr-listen-addresses="+h.node.IP(), "--dapr-internal-grpc-port=50002", "--enable-metrics=false",
		"--enable-mtls", "--sentry-address="+bed.SentryAddress,
		"--placement-host-address="+strings.Join(placement, ","), "--scheduler-host-address="+strings.Join(f.options.Schedulers, ","))
	command.Env = []string{"NAMESPACE=" + h.App.Namespace, "DAPR_HOST_IP=" + h.node.IP(), "DAPR_TRUST_ANCHORS=" + f.options.TrustAnchors}
	return command
}
