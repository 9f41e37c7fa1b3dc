#!/usr/bin/env bash
# Turns a Debian system into a node of kind. Runs inside it, after kind's files, the programs of Kubernetes and the
# archives in /kind/images were added.
set -euo pipefail

chmod 755 /usr/local/bin/entrypoint /kind/bin/*
ln -s /usr/bin/containerd /usr/local/bin/containerd
ln -sf /usr/lib/systemd/systemd /sbin/init
mkdir -p /etc/kubernetes/manifests

# A node shares the machine's kernel and devices, so it starts nothing but its own services.
rm -rf /usr/lib/sysctl.d /etc/systemd/system/*.wants \
  /usr/lib/systemd/system/{multi-user,local-fs,basic,timers}.target.wants
systemctl mask systemd-{binfmt,firstboot,modules-load,tmpfiles-setup}.service
systemctl enable kubelet containerd undo-mount-hacks
echo ReadKMsg=no >>/etc/systemd/journald.conf

ctr oci spec | jq 'del(.process.rlimits)' >/etc/containerd/cri-base.json

# Each node unpacks an image when it first needs it.
echo 'disabled_plugins = ["io.containerd.grpc.v1.cri"]
version = 2' >/tmp/containerd.toml
containerd --config /tmp/containerd.toml --log-level error &
for archive in /kind/images/*.tar; do
  ctr --namespace k8s.io images import --no-unpack "$archive"
done
kill $!
wait
rm -rf /kind/images /tmp/* /run/containerd
