#!/usr/bin/env bash
# Runs a command with a network and processes of its own, which end with it. So cases can use the same ports at the same
# time, and reach nothing else. It does not run as root, because programs in Kubernetes mode refuse that.
set -euo pipefail

# daprd needs an interface besides the loopback.
network='
ip link set lo up
ip link add here type veth peer name there
ip address add 192.0.2.2/24 dev here
ip link set here up
ip link set there up
'
# The shell stays the first process, because that one would ignore signals.
exec unshare --map-root-user --net --pid --fork --kill-child --mount-proc bash -ec "$network"'"$@"; exit' isolated \
  unshare --map-user=65532 --map-group=65532 "$@"
