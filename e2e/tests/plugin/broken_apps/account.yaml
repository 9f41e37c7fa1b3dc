# Only the Events of a StatefulSet tell why its pods are refused.
# fault: ledger PodsRefused error looking up service account
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: ledger}
spec:
  selector: {matchLabels: {app: ledger}}
  template:
    metadata:
      labels: {app: ledger}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: ledger
    spec:
      terminationGracePeriodSeconds: 1
      serviceAccountName: ledgr # wrong
      serviceAccountName: default # right
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
