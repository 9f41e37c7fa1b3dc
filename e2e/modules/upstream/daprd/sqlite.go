//go:build sqlite

package main

import (
	"github.com/dapr/components-contrib/state/sqlite"
	"github.com/dapr/dapr/pkg/components/state"
)

// Only upstream's integration cases need this store, which takes long to compile.
func init() {
	state.DefaultRegistry.RegisterComponent(sqlite.NewSQLiteStateStore, "sqlite")
}
