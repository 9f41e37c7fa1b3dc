# listed: Secret
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.redis
  version: v1
  metadata:
    - {name: redisHost, value: "valkey:6379"}
    - {name: redisPassword, secretKeyRef: {name: valkey, key: password}}
--- # right
apiVersion: v1 # right
kind: Secret # right
metadata: {name: valkey} # right
stringData: {password: example} # right
