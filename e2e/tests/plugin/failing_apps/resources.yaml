apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: store}
scopes: [orders, billing]
spec: {type: state.redis, version: v1, metadata: [{name: redisHost, value: "cache:6379"}, {name: actorStateStore, value: "true"}]}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: locks}
scopes: [orders]
spec: {type: lock.redis, version: v1, metadata: [{name: redisHost, value: "cache:6379"}]}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: settings}
scopes: [orders]
spec: {type: configuration.redis, version: v1, metadata: [{name: redisHost, value: "cache:6379"}]}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: broker}
scopes: [orders, packer]
spec: {type: pubsub.kafka, version: v1, metadata: [{name: brokers, value: "kafka:9092"}, {name: authType, value: none}]}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: events}
scopes: [claims, odd]
spec: {type: pubsub.in-memory, version: v1, metadata: []}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: first}
scopes: [odd]
spec: {type: state.in-memory, version: v1, metadata: []}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: second}
scopes: [odd]
spec: {type: state.in-memory, version: v1, metadata: []}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: round}
scopes: [porter]
spec: {type: bindings.cron, version: v1, metadata: [{name: schedule, value: "@every 1s"}, {name: direction, value: input}]}
---
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: parcels}
scopes: [packer]
spec:
  pubsubname: broker
  topic: parcels
  routes: {rules: [{match: event.data.bad, path: /api/charge/unreachable-bank/1}], default: /api/orders/handle}
---
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: refunds}
scopes: [claims, odd]
spec:
  pubsubname: events
  topic: refunds
  routes: {rules: [{match: event.data.bad, path: /api/charge/unreachable-bank/1}], default: /api/orders/handle}
---
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: filtered}
scopes: [odd]
spec:
  pubsubname: events
  topic: filtered
  routes: {rules: [{match: event.data.bad, path: /none}]}
---
apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: lean}
spec: {metrics: {enabled: true, http: {increasedCardinality: false}}}
---
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: plain}
scopes: [claims]
spec: {pubsubname: events, topic: plain, routes: {default: /api/orders/handle}}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: files}
scopes: [clerk]
spec: {type: state.in-memory, version: v1, metadata: [{name: actorStateStore, value: "true"}]}
