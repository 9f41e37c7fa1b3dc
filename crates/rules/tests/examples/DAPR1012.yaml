apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: vault}
spec:
  type: secretstores.hashicorp.vault
  version: v1
  metadata:
    - {name: vaultToken, secretKeyRef: {name: vault, key: token}}
auth: {secretStore: vault} # wrong
