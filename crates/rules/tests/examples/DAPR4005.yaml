## A caller has the trust domain of its own Configuration, or `public`; not that of the control plane.
apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: settings}
spec:
  accessControl:
    defaultAction: deny
    policies:
      - {appId: cart, namespace: shop, trustDomain: cluster.local, defaultAction: allow} # wrong
      - {appId: cart, namespace: shop, trustDomain: public, defaultAction: allow} # right
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
    spec:
      containers: [{name: app, image: cart}]
