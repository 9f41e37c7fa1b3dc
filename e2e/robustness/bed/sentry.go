package bed

import (
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

const (
	// SentryAddress is where the sentry of StartSentry listens.
	SentryAddress = RouterIP + ":50001"
	credentials   = scratch + "/credentials"
	anchorsFile   = credentials + "/ca.crt"
	sentryLimit   = time.Minute

	sentryConfigurationFile = scratch + "/sentry.yaml"
	sentryConfiguration     = `{"apiVersion": "dapr.io/v1alpha1", "kind": "Configuration", "spec": {"mtls": {"enabled": true}}}`
)

// MTLSFlags let placement and the scheduler get their certificates from the sentry of StartSentry.
var MTLSFlags = []string{"--tls-enabled", "--sentry-address=" + SentryAddress, "--trust-anchors-file=" + anchorsFile}

// StartSentry runs the sentry in this folder until this process ends, and returns its trust anchors. It suffers no faults.
func StartSentry(programs, logs string) string {
	Must(os.Mkdir(credentials, 0o700))
	Must(os.WriteFile(sentryConfigurationFile, []byte(sentryConfiguration), 0o644))
	output, err := os.Create(filepath.Join(logs, "sentry.log"))
	Must(err)
	sentry := exec.Command(filepath.Join(programs, "sentry"),
		"--config="+sentryConfigurationFile, "--issuer-credentials="+credentials, "--listen-address="+RouterIP)
	sentry.Env, sentry.Stdout, sentry.Stderr = []string{}, output, output
	Must(sentry.Start())
	for deadline := time.Now().Add(sentryLimit); ; time.Sleep(50 * time.Millisecond) {
		if anchors, err := os.ReadFile(anchorsFile); err == nil || time.Now().After(deadline) {
			Must(err)
			return string(anchors)
		}
	}
}
