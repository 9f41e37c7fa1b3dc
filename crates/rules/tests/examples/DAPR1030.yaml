## `dapr run` takes any name, so this is an error only with `--live` or in a folder that has a workload with a sidecar.
# stored: 0
apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: daprConfig} # wrong
metadata: {name: daprconfig} # right
spec: {tracing: {samplingRate: "1"}}
