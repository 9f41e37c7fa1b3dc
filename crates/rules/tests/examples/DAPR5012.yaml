apiVersion: v1
kind: Pod
metadata:
  name: cart
  annotations: {dapr.io/enabled: "true"}
spec:
  containers:
    - {name: app, image: cart}
    - {name: daprd, image: daprd} # right
status: {phase: Running}
