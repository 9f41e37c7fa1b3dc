## An entry of an API also has no effect without its `protocol`.
apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: settings}
spec:
  api:
    denied:
      - {name: secret, version: v1, protocol: http} # wrong
      - {name: secrets, version: v1, protocol: http} # right
