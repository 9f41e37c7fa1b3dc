# https://github.com/dapr/dapr/issues/4290
# post: astray /v1.0/publish/events/astray-orders {}
# fault: astray MessagesRefused correct the route of the subscription
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: events}
scopes: [astray, portless, site]
spec: {type: pubsub.in-memory, version: v1, metadata: []}
---
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: astray}
scopes: [astray]
spec:
  pubsubname: events
  topic: astray-orders
  routes: {default: /orders} # wrong
  routes: {default: /api/orders/handle} # right
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: astray}
spec:
  selector: {matchLabels: {app: astray}}
  template:
    metadata:
      labels: {app: astray}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: astray
        dapr.io/app-port: "8080"
        dapr.io/sidecar-listen-addresses: 0.0.0.0
        restarted: "yes" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/dapr/issues/6380
# fault: portless NoAppPort no messages of portless-orders
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: portless}
scopes: [portless]
spec:
  pubsubname: events
  topic: portless-orders
  routes: {default: /api/orders/handle}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: portless}
spec:
  selector: {matchLabels: {app: portless}}
  template:
    metadata:
      labels: {app: portless}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: portless
        dapr.io/app-port: "8080" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/dapr/issues/4307
# The sidecar's page of metrics stands in for an app that answers every path with its home page.
# fault: site SubscriptionsUnreadable invalid character
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: site}
scopes: [site]
spec:
  pubsubname: events
  topic: site-orders
  routes: {default: /api/orders/handle}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: site}
spec:
  selector: {matchLabels: {app: site}}
  template:
    metadata:
      labels: {app: site}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: site
        dapr.io/app-port: "9090" # wrong
        dapr.io/app-port: "8080" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/test-infra/issues/251
# post: alarm /v1.0-alpha1/jobs/wake {"schedule": "@every 5s", "overwrite": true}
# fault: alarm NoAppPort its jobs (wake) cannot be delivered
apiVersion: apps/v1
kind: Deployment
metadata: {name: alarm}
spec:
  selector: {matchLabels: {app: alarm}}
  template:
    metadata:
      labels: {app: alarm}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: alarm
        dapr.io/sidecar-listen-addresses: 0.0.0.0
        dapr.io/app-port: "8080" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent
---
# The app has no route for jobs.
# post: deaf /v1.0-alpha1/jobs/wake {"dueTime": "0s", "overwrite": true}
# fault: deaf JobsRefused no handler for the job wake
apiVersion: apps/v1
kind: Deployment
metadata: {name: deaf}
spec:
  selector: {matchLabels: {app: deaf}}
  template:
    metadata:
      labels: {app: deaf}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: deaf
        dapr.io/sidecar-listen-addresses: 0.0.0.0
        dapr.io/app-port: "8080"
        restarted: "yes" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/actor-host:latest
        imagePullPolicy: IfNotPresent
        env: [{name: JOURNAL, value: /dev/null}]
