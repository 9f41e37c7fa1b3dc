apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: daprsystem, namespace: dapr-system}
spec:
  mtls:
    enabled: false # wrong
    enabled: true # right
    controlPlaneTrustDomain: cluster.local
    sentryAddress: dapr-sentry:443
---
apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: settings}
spec:
  accessControl:
    policies: [{appId: cart, namespace: shop, trustDomain: public, defaultAction: allow}]
