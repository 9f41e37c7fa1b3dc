#!/bin/sh
# Runs a program for which the file `hosts` in the current folder stands for the DNS of a cluster. Upstream's schedulers
# accept each other only if the names in their certificates resolve. Nothing changes for other processes.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
exec unshare --map-root-user --mount sh -ec \
  'mount --bind hosts /etc/hosts; mount --bind /dev/null /etc/resolv.conf; exec "$@"' sh "$@"
