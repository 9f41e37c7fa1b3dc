# The pod network of an assembled node, in place of kindnetd, which only exists as a published image.
# kind fills in the ranges and adds CONTROL_PLANE_ENDPOINT because of the next two lines.
# would you kindly template this file
# would you kindly patch this file
apiVersion: v1
kind: ServiceAccount
metadata: { name: pod-network, namespace: kube-system }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: pod-network }
rules: [{ apiGroups: [""], resources: [nodes], verbs: [watch] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: pod-network }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: pod-network }
subjects: [{ kind: ServiceAccount, name: pod-network, namespace: kube-system }]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: { name: pod-network, namespace: kube-system }
spec:
  selector: { matchLabels: { app: pod-network } }
  template:
    metadata: { labels: { app: pod-network } }
    spec:
      hostNetwork: true
      serviceAccountName: pod-network
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 0
      tolerations: [{ operator: Exists }]
      containers:
        - name: pod-network
          image: localhost/kind/pod-network:1
          env:
            - { name: NODE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: POD_SUBNETS, value: "{{ .PodSubnet }}" }
          resources: { requests: { cpu: 100m } }
          securityContext: { capabilities: { add: [NET_ADMIN, NET_RAW] } }
          volumeMounts:
            - { name: cni, mountPath: /etc/cni/net.d }
            - { name: xtables-lock, mountPath: /run/xtables.lock }
      volumes:
        - { name: cni, hostPath: { path: /etc/cni/net.d, type: DirectoryOrCreate } }
        - { name: xtables-lock, hostPath: { path: /run/xtables.lock, type: FileOrCreate } }
