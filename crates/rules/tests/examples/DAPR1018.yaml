## `state.in-memory` is a warning for an app with several pods.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.memcached # wrong
  type: state.redis # right
  version: v1
  metadata:
    - {name: hosts, value: "memcached:11211"} # wrong
    - {name: redisHost, value: "valkey:6379"} # right
    - {name: actorStateStore, value: "true"}
