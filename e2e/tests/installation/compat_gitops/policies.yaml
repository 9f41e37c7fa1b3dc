# What strict platforms demand beyond Pod Security. The last rule stands for a policy that turns unset tokens off.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: strict
  labels: {app.kubernetes.io/part-of: dapr} # so that it is removed with the control plane
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {pod-security.kubernetes.io/enforce: restricted}
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  validations:
  - expression: object.spec.?volumes.orValue([]).all(v, !has(v.emptyDir) || has(v.emptyDir.sizeLimit))
    message: each emptyDir needs a sizeLimit
  - expression: (object.spec.containers + object.spec.?initContainers.orValue([])).all(c, c.?resources.?limits.?memory.hasValue())
    message: each container needs a memory limit
  - expression: "!object.spec.?securityContext.?sysctls.hasValue()"
    message: sysctls are forbidden
  - expression: has(object.spec.automountServiceAccountToken)
    message: automountServiceAccountToken must be set
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: strict
  labels: {app.kubernetes.io/part-of: dapr}
spec: {policyName: strict, validationActions: [Deny]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: generated, namespace: dapr-system}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: dapr}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups, namespace: dapr-system}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
