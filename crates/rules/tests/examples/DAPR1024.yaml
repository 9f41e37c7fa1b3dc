## `{podName}` has the same effect, unless all apps that get the Component are StatefulSets.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: events}
spec:
  type: pubsub.redis
  version: v1
  metadata:
    - {name: redisHost, value: "valkey:6379"}
    - {name: consumerID, value: "{uuid}"} # wrong
