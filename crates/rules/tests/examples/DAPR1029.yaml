## It is a note if the component falls back to a default, or if only its documentation lists the values.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: events}
spec:
  type: pubsub.kafka
  version: v1
  metadata:
    - {name: brokers, value: "kafka:9092"}
    - {name: authType, value: none}
    - {name: initialOffset, value: earliest} # wrong
    - {name: initialOffset, value: oldest} # right
