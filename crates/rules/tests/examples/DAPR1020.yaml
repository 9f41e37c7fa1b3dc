apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: weekly}
spec:
  type: bindings.cron
  version: v1
  metadata:
    - {name: schedule, value: "0 3 * * 7"} # wrong
    - {name: schedule, value: "0 3 * * sun"} # right
