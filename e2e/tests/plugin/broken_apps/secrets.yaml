# A Component refers to a Secret through a store that reads it with the pod's ServiceAccount.
# fault: ringer SecretForbidden --verb get --resource secrets --resource-name times`
apiVersion: v1
kind: Secret
metadata: {name: times}
stringData: {schedule: "@every 1h"}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: safe}
spec: {type: secretstores.kubernetes, version: v1, metadata: []}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: bell}
auth: {secretStore: safe}
spec: {type: bindings.cron, version: v1, metadata: [{name: schedule, secretKeyRef: {name: times, key: schedule}}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: default-reads-times}
rules: [{apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: [times]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: default-reads-times}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: default-reads-times}
subjects: [{kind: ServiceAccount, name: default}] # right
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: ringer}
spec:
  selector: {matchLabels: {app: ringer}}
  template:
    metadata:
      labels: {app: ringer}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: ringer
        restarted: "yes" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
