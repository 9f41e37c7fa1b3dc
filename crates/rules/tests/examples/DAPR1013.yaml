# listed: Pod Deployment
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.in-memory
  version: v1
  metadata: []
--- # right
apiVersion: apps/v1 # right
kind: Deployment # right
metadata: {name: cart} # right
spec: # right
  template: # right
    metadata: # right
      annotations: # right
        dapr.io/enabled: "true" # right
        dapr.io/app-id: cart # right
    spec: # right
      containers: [{name: app, image: cart}] # right
