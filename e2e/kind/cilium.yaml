# Values of Cilium's chart. `e2e/cluster/src/kind/cilium.rs` adds the API server's address, and confines the agent.
kubeProxyReplacement: true
k8sServicePort: 6443
ipam: { mode: kubernetes }
image: { useDigest: false }
operator:
  replicas: 1
  nodeSelector: { node-role.kubernetes.io/control-plane: "" }
  image: { useDigest: false }
# As kube-proxy in managed clusters.
resources: { requests: { cpu: 100m } }
# Three agents share the machine's memory, from which each would derive the sizes of its maps.
bpf: { ctTcpMax: 65536, ctAnyMax: 32768, natMax: 65536, neighMax: 65536 }
envoy: { enabled: false }
hubble: { enabled: false }
l7Proxy: false
healthChecking: false
endpointHealthChecking: { enabled: false }
# It would make the node's systemd apply all its kernel settings.
sysctlfix: { enabled: false }
# The defaults without SYS_MODULE, and without SYS_RESOURCE, which some machines withhold.
securityContext:
  capabilities:
    ciliumAgent: [CHOWN, KILL, NET_ADMIN, NET_RAW, IPC_LOCK, SYS_ADMIN, DAC_OVERRIDE, FOWNER, SETGID, SETUID]
    cleanCiliumState: [NET_ADMIN, SYS_ADMIN]
