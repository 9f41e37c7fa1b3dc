## Case does not matter. The known keys are those that Dapr 1.18 documents or reads, so a key of a later release is
## reported too.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.redis
  version: v1
  metadata:
    - {name: redisHots, value: "valkey:6379"} # wrong
    - {name: redisHost, value: "valkey:6379"} # right
