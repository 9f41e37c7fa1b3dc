//go:build before_1_18

package main

import (
	"context"

	"github.com/dapr/dapr/pkg/metrics"
	"github.com/dapr/kit/signals"
)

// untilShutdown calls run once, because 1.16 and 1.17 do not reload at SIGHUP.
func untilShutdown(run func(context.Context) error) error {
	return run(signals.Context())
}

// setMeter keeps the default meter.
func setMeter(*metrics.Options) (stop func()) { return func() {} }
