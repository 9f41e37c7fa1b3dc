apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: settings}
spec:
  tracing: {samplingRate: "1"}
  mtls: {enabled: false, controlPlaneTrustDomain: cluster.local, sentryAddress: "dapr-sentry:443"} # wrong
