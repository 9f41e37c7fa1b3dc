# listed: Component
apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: settings}
spec:
  secrets:
    scopes:
      - {storeName: vualt, defaultAccess: deny} # wrong
      - {storeName: vault, defaultAccess: deny} # right
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: vault}
spec:
  type: secretstores.local.env
  version: v1
  metadata: []
