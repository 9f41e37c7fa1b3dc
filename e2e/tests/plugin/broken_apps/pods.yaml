# https://github.com/dapr/dapr/issues/5973
# fault: front AppPortClosed nothing listens on 127.0.0.1:80
apiVersion: apps/v1
kind: Deployment
metadata: {name: front}
spec:
  selector: {matchLabels: {app: front}}
  template:
    metadata:
      labels: {app: front}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: front
        dapr.io/app-port: "80" # wrong
        dapr.io/app-port: "8080" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/dapr/issues/5006
# fault: nightly JobNeverEnds its CronJob starts no other
apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly}
spec:
  schedule: "* * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        metadata:
          labels: {app: nightly}
          annotations:
            dapr.io/enabled: "true"
            dapr.io/app-id: nightly
            dapr.io/enable-native-sidecar: "true" # right
        spec:
          terminationGracePeriodSeconds: 1
          restartPolicy: Never
          containers:
          - name: app
            imagePullPolicy: IfNotPresent
            image: SIDECAR_IMAGE
            command: [/daprd, --version]
---
# https://github.com/dapr/dapr/issues/4949
# fault: import AppPortClosed nothing listens on 127.0.0.1:5001
apiVersion: batch/v1
kind: Job
metadata: {name: import}
spec:
  template:
    metadata:
      labels: {app: import}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: import
        dapr.io/app-port: "5001" # wrong
    spec:
      terminationGracePeriodSeconds: 1
      restartPolicy: Never
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
---
# The app exits again and again.
# fault: crashing AppExited the container app exited with 1
apiVersion: apps/v1
kind: Deployment
metadata: {name: crashing}
spec:
  selector: {matchLabels: {app: crashing}}
  template:
    metadata:
      labels: {app: crashing}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: crashing
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
        env: [{name: LISTEN, value: nowhere}] # wrong
---
# The image does not exist.
# fault: unbuilt ImageNotPulled app waits
apiVersion: apps/v1
kind: Deployment
metadata: {name: unbuilt}
spec:
  selector: {matchLabels: {app: unbuilt}}
  template:
    metadata:
      labels: {app: unbuilt}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: unbuilt
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        imagePullPolicy: IfNotPresent
        image: localhost/fuse/Unbuilt:latest # wrong
        image: localhost/fuse/order-service:latest # right
