## daprd replaces four placeholders in every setting: `{appID}`, `{namespace}`, `{podName}` and `{uuid}`. Other spellings stay as they are.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.redis
  version: v1
  metadata:
    - {name: redisHost, value: "valkey.{namespace}.svc:6379"} # wrong
    - {name: redisHost, value: "valkey.shop.svc:6379"} # right
