//go:build early_1_18

package main

import (
	"github.com/dapr/dapr/pkg/metrics"
	"go.opencensus.io/stats/view"
)

// setMeter gives each runtime a meter of its own. The first patches of 1.18 use the plain one of OpenCensus, which the
// runtime stops by itself.
func setMeter(exporter *metrics.Options) (stop func()) {
	exporter.Meter = view.NewMeter()
	return func() {}
}
