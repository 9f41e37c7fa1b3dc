//go:build !before_1_18 && !early_1_18

package main

import "github.com/dapr/dapr/pkg/metrics"

// setMeter gives each runtime a meter of its own, so that it can register its metrics again after SIGHUP.
func setMeter(exporter *metrics.Options) (stop func()) {
	meter := metrics.NewMeter()
	exporter.Meter = meter
	return meter.Stop
}
