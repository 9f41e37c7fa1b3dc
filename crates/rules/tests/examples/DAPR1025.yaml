# listed: Component
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: orders}
spec:
  type: state.in-memory
  version: v1
  metadata:
    - {name: outboxPublishPubsub, value: event} # wrong
    - {name: outboxPublishPubsub, value: events} # right
    - {name: outboxPublishTopic, value: orders}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: events}
spec:
  type: pubsub.in-memory
  version: v1
  metadata: []
