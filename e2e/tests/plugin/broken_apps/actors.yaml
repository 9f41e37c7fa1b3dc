# https://github.com/dapr/dapr/issues/3888
# fault: east ActorTypeShared Locker is also hosted by west
# fault: west ActorTypeShared Locker is also hosted by east
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: store}
scopes: [east, west]
spec: {type: state.in-memory, version: v1, metadata: [{name: actorStateStore, value: "true"}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: east}
spec:
  selector: {matchLabels: {app: east}}
  template:
    metadata:
      labels: {app: east}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: east
        dapr.io/app-port: "8080"
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent
        env: [{name: ACTOR_TYPE, value: Locker}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: west}
spec:
  selector: {matchLabels: {app: west}}
  template:
    metadata:
      labels: {app: west}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: west
        dapr.io/app-port: "8080"
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent
        env: [{name: ACTOR_TYPE, value: Locker}] # wrong
        env: [{name: ACTOR_TYPE, value: Safe}] # right
---
# https://github.com/dapr/docs/issues/2184
# fault: stateless NoActorStore the actor type Basket
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: plain}
scopes: [stateless]
spec: {type: state.in-memory, version: v1, metadata: []} # wrong
spec: {type: state.in-memory, version: v1, metadata: [{name: actorStateStore, value: "true"}]} # right
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: stateless}
spec:
  selector: {matchLabels: {app: stateless}}
  template:
    metadata:
      labels: {app: stateless}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: stateless
        dapr.io/app-port: "8080"
        restarted: "yes" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent
        env: [{name: ACTOR_TYPE, value: Basket}]
---
# Scaled to zero.
# idle: resting
apiVersion: apps/v1
kind: Deployment
metadata: {name: resting}
spec:
  replicas: 0
  selector: {matchLabels: {app: resting}}
  template:
    metadata:
      labels: {app: resting}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: resting
        dapr.io/app-port: "8080"
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
