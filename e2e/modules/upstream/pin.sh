#!/usr/bin/env bash
# Writes the module files in this folder and in ../upstream-1.19. Here, go.mod and go.sum are for the newest sidecar of
# 1.18, and <version>.mod and <version>.sum for the other releases. Each has the dependency versions of upstream's
# go.mod, for the modules that the programs import.
#
# `go mod tidy` cannot do this: it also loads the dependencies of unused components, and the module proxy lacks some.
set -euo pipefail
cd "$(dirname "$0")"
export CGO_ENABLED=0 GOFLAGS=-buildvcs=false GOWORK=off GOTOOLCHAIN=go1.27.3

# The sidecars of the tests. e2e/programs/src/upstream.rs names the same versions.
patch_of_1_18=1.18.12
patch_of_1_17=1.17.21

dapr=github.com/dapr/dapr
durabletask=github.com/dapr/durabletask-go
control_plane=("$dapr"/cmd/{operator,sentry,placement,injector})
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Starts a module file with all requirements of the release $1.
start() {
  local upstream
  upstream=$(cd / && go mod download "$dapr@v$1" && go list -m -f '{{.GoMod}}' "$dapr@v$1")
  {
    echo "module dapr.local/e2e/upstream"
    grep '^go ' "$upstream"
    echo "require ("
    echo "$dapr v$1"
    awk '/^require \(/, /^\)/ { if ($2 ~ /^v[0-9]/) print $1, $2 }' "$upstream" | sort
    echo ")"
  } >"$work/next.mod"
  # `finish` recognises requirements by their indentation.
  edit -fmt
  cp "$(go env GOMODCACHE)/$dapr@v$1/go.sum" "$work/next.sum"
  chmod u+w "$work/next.sum"
  add_sums "$dapr@v$1"
}

add_sums() {
  (cd / && go mod download -json "$1") | awk -F '"' '
    { field[$2] = $4 }
    END {
      print field["Path"], field["Version"], field["Sum"]
      print field["Path"], field["Version"] "/go.mod", field["GoModSum"]
    }' >>"$work/next.sum"
}

edit() { go mod edit "$@" "$work/next.mod"; }

# Replaces the module $1 by its version $2, mostly because the module proxy lacks the one that the release requires.
replace() {
  edit "-replace=$1=$1@$2"
  add_sums "$1@$2"
}

# Writes $1.mod and $1.sum with only the modules that provide packages. The other arguments are for `go list`.
finish() {
  local name=$1
  shift
  go list -modfile="$work/next.mod" -deps \
    -f '{{with .Module}}{{.Path}} {{.Version}}{{with .Replace}}{{"\n"}}{{.Path}} {{.Version}}{{end}}{{end}}' "$@" \
    >"$work/used"
  awk 'NR == FNR { used[$1]; next } !/^\t/ || $1 in used' "$work/used" "$work/next.mod" >"$name.mod"
  go mod edit -fmt "$name.mod"
  awk 'NR == FNR { used[$1, $2]; used[$1, $2 "/go.mod"]; next } ($1, $2) in used' "$work/used" "$work/next.sum" |
    LC_ALL=C sort -u >"$name.sum"
}

start 1.18.3
replace "$durabletask" v0.12.1
finish 1.18.3 -tags=early_1_18 ./daprd "${control_plane[@]}" "$dapr/cmd/scheduler"

start "$patch_of_1_18"
finish go ./daprd
finish 1.18-sqlite -tags=sqlite ./daprd

start "$patch_of_1_17"
finish 1.17 -tags=before_1_18 ./daprd "${control_plane[@]}"

start 1.16.5
finish 1.16.5 -tags=before_1_18 ./daprd

# 1.16.5 with the grpc-go of later patch releases, and with the newer dependencies that it needs.
cp 1.16.5.mod "$work/next.mod"
edit -require=google.golang.org/grpc@v1.79.3
finish 1.16.19 -mod=mod -tags=before_1_18 ./daprd

# Only the chart of this release is used.
start 1.11.2
finish 1.11.2 "$dapr/pkg/buildinfo"

# Go lets only packages below this path import the internal ones of the sidecar.
cd ../upstream-1.19
start "$patch_of_1_18"
edit "-module=$dapr/pkg"
finish 1.18 -tags=before_1_19 ./policy

start 1.19.3
edit "-module=$dapr/pkg"
replace "$durabletask" v0.12.1
replace github.com/dapr/components-contrib v1.18.0
replace github.com/diagridio/go-etcd-cron v0.12.7
# Upstream's own replacement: etcd needs functions that later versions lack.
replace go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc v0.60.0
finish go "${control_plane[@]}" "$dapr/cmd/scheduler" ./policy ./actors/... ./suites
