apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: settings}
spec:
  httpPipeline:
    handlers:
      - {name: limit, type: middleware.http.rate-limit} # wrong
      - {name: limit, type: middleware.http.ratelimit} # right
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: limit}
spec:
  type: middleware.http.ratelimit
  version: v1
  metadata: []
