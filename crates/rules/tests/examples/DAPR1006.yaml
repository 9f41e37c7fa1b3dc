## Keys for authentication are not checked, except those of Kafka and Vault and the connection strings of SQL databases.
## A required key with an empty value is reported too.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: events}
spec:
  type: pubsub.kafka
  version: v1
  metadata:
    - {name: brokers, value: "kafka:9092"}
    - {name: authType, value: none} # right
