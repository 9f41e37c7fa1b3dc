//go:build !before_1_18

package main

import (
	"context"

	"github.com/dapr/kit/signals"
)

// untilShutdown calls run again after each SIGHUP. The runtime sends itself that signal to reload a resource.
func untilShutdown(run func(context.Context) error) error {
	process := signals.Context()
	lifetimes := signals.OnHUP(process)
	for process.Err() == nil {
		lifetime, open := <-lifetimes
		if !open {
			break
		}
		// If no signal has ended the runtime, the shutdown API has.
		if err := run(lifetime); err != nil || lifetime.Err() == nil {
			return err
		}
	}
	return nil
}
