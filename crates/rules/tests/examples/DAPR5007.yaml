# listed: Secret
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/api-token-secret: cart-token
    spec:
      containers: [{name: app, image: cart}]
--- # right
apiVersion: v1 # right
kind: Secret # right
metadata: {name: cart-token} # right
stringData: {token: example} # right
