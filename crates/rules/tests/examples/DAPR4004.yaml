apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: settings}
spec:
  tracing:
    samplingRate: "1"
    otel: {endpointAddress: "http://collector:4318", protocol: http, isSecure: false} # wrong
    otel: {endpointAddress: "collector:4318", protocol: http, isSecure: false} # right
