package main

import (
	"reflect"

	"github.com/dapr/dapr/cmd/daprd/options"
	"github.com/dapr/dapr/pkg/healthz"
	"github.com/dapr/dapr/pkg/metrics"
	"github.com/dapr/dapr/pkg/runtime"
	"github.com/dapr/dapr/pkg/runtime/registry"
	"github.com/dapr/dapr/pkg/security"
)

// runtimeConfig returns the settings of one runtime.
//
// A field that is not named here gets the flag of the same name, because each release has other flags. If there is no
// such flag, the program exits, so a new release cannot lose a setting unnoticed.
func runtimeConfig(flags *options.Options, handler security.Handler, health healthz.Healthz) *runtime.Config {
	exporter := metrics.Options{
		Enabled:       flags.Metrics.Enabled(),
		Healthz:       health,
		ListenAddress: flags.Metrics.ListenAddress(),
		Log:           log,
		Namespace:     metrics.DefaultMetricNamespace,
		Port:          flags.Metrics.Port(),
	}
	named := map[string]any{
		"ApplicationPort":  flags.AppPort,
		"Healthz":          health,
		"Metrics":          exporter,
		"Registry":         registry.NewOptions(),
		"SchedulerStreams": flags.SchedulerJobStreams,
		"Security":         handler,
	}

	config := new(runtime.Config)
	to, from := reflect.ValueOf(config).Elem(), reflect.ValueOf(flags).Elem()
	for _, field := range reflect.VisibleFields(to.Type()) {
		if field.Name == "WorkflowEventSink" {
			// Only programs that embed the runtime set this field.
			continue
		}
		value := from.FieldByName(field.Name)
		if own, found := named[field.Name]; found {
			value = reflect.ValueOf(own)
		}
		if !value.IsValid() {
			log.Fatalf("No flag sets the field %s of runtime.Config", field.Name)
		}
		to.FieldByIndex(field.Index).Set(value)
	}
	return config
}
