{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_sidecar_injector }}
{{- if and .Values.enabled (ne .Values.guard "none") }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: dapr-sidecar-injector
  labels:
    app: dapr-sidecar-injector
    {{- include "dapr.labels" . | nindent 4 }}
  annotations:
    # Argo CD applies it before the workloads of a parent chart.
    argocd.argoproj.io/sync-wave: "-1"
# The API server evaluates this policy itself, after all mutating webhooks, so it works without the injector.
spec:
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["v1"]
      resources: ["pods"]
      operations: ["CREATE"]
    {{- include "dapr.injectorSelectors" . | nindent 4 }}
  matchConditions:
  - name: lacks-its-sidecar
    expression: {{ include "dapr.lacksSidecar" . | quote }}
  validations:
  - expression: {{ ternary "false" (include "dapr.wasSkipped" .) (eq .Values.guard "deny") | quote }}
    messageExpression: >-
      'the pod has no Dapr sidecar: ' +
      object.metadata.annotations[?'sidecar-injector.dapr.io/skipped'].orValue('the injector did not answer')
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: dapr-sidecar-injector
  labels:
    app: dapr-sidecar-injector
    {{- include "dapr.labels" . | nindent 4 }}
  annotations:
    # Argo CD applies it before the workloads of a parent chart.
    argocd.argoproj.io/sync-wave: "-1"
spec:
  policyName: dapr-sidecar-injector
  validationActions: [Deny]
{{- end }}
{{- end }}
