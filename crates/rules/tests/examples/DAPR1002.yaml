apiVersion: dapr.io/v1 # wrong
apiVersion: dapr.io/v1alpha1 # right
kind: Configuration
metadata: {name: settings}
spec:
  tracing: {samplingRate: "1"}
