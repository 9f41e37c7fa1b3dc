# The API server logs the requests of the control plane. A test compares them with the granted rights.
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
  - level: Metadata
    userGroups: ["system:serviceaccounts:dapr-system"]
