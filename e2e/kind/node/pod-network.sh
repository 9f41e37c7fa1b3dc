#!/usr/bin/env bash
# Connects the pods of this node with those of the others, for IPv4, IPv6 or both: writes the configuration of the CNI
# plugins, and keeps a route to the pods of each other node.
#
# NODE: name of this node. POD_SUBNETS: ranges of all pods, with commas. CONTROL_PLANE_ENDPOINT: the API server.
set -euo pipefail

account=/var/run/secrets/kubernetes.io/serviceaccount
configuration=/etc/cni/net.d/10-pods.conflist

# Pods reach other networks with the address of their node.
masquerade() {
  local iptables=iptables rule=(POSTROUTING --table nat --source "$1" ! --destination "$1" --jump MASQUERADE)
  [[ $1 != *:* ]] || iptables=ip6tables
  $iptables --wait --check "${rule[@]}" 2>/dev/null || $iptables --wait --append "${rule[@]}"
}

# The arguments are the ranges for the pods of this node.
configure() {
  jq --null-input --args '{
    cniVersion: "1.0.0",
    name: "pods",
    plugins: [
      {
        type: "ptp",
        ipam: {
          type: "host-local",
          ranges: [$ARGS.positional[] | [{subnet: .}]],
          routes: [$ARGS.positional[] | {dst: (if contains(":") then "::/0" else "0.0.0.0/0" end)}]
        }
      },
      {type: "portmap", capabilities: {portMappings: true}}
    ]
  }' "$@" >"$configuration.new"
  mv "$configuration.new" "$configuration"
}

# Prints a line for each node and each change: its name, its ranges for pods, and its addresses of the same families.
watch_nodes() {
  curl --silent --show-error --no-buffer --connect-timeout 3 --max-time 35 --cacert $account/ca.crt \
    --header @<(echo "Authorization: Bearer $(<$account/token)") \
    "https://$CONTROL_PLANE_ENDPOINT/api/v1/nodes?watch=true&timeoutSeconds=30" |
    jq --unbuffered --raw-output '.object | select(.spec.podCIDRs)
      | [.status.addresses[]? | select(.type == "InternalIP").address] as $addresses
      | [.spec.podCIDRs[] | contains(":") as $v6 | first($addresses[] | select(contains(":") == $v6))] as $via
      | select(($via | length) == (.spec.podCIDRs | length))
      | "\(.metadata.name) \(.spec.podCIDRs | join(",")) \($via | join(","))"'
}

follow_nodes() {
  local name ranges addresses range via family
  while read -r name ranges addresses; do
    IFS=, read -ra range <<<"$ranges"
    IFS=, read -ra via <<<"$addresses"
    if [[ $name == "$NODE" ]]; then
      [[ -e $configuration ]] || configure "${range[@]}"
    else
      for family in "${!range[@]}"; do ip route replace "${range[family]}" via "${via[family]}"; done
    fi
  done
}

for subnet in ${POD_SUBNETS//,/ }; do masquerade "$subnet"; done
while true; do
  watch_nodes | follow_nodes || sleep 1
done
