{{- include "dapr.prepare" . }}
{{- if include "dapr.operatorAdvises" .V }}
{{- with .Scope.dapr_operator }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: dapr-operator
  labels:
    app: dapr-operator
    {{- include "dapr.labels" . | nindent 4 }}
# Warn about objects that a resource names and that do not exist, and refuse nothing. Each is called only for users who
# may read such objects. The operator writes the caBundle, and the path with a token that keeps others from calling it.
webhooks:
- name: references.operator.dapr.io
  {{- include "dapr.operatorWebhook" (dict "scope" . "resources" (list "components" "httpendpoints" "mcpservers" "resiliencies" "subscriptions" "workflowaccesspolicies")) | nindent 2 }}
  matchConditions:
  - name: may-list-pods
    expression: "authorizer.group('').resource('pods').namespace(request.namespace).check('list').allowed()"
  - name: may-list-services
    expression: "authorizer.group('').resource('services').namespace(request.namespace).check('list').allowed()"
  - name: may-list-components
    expression: "authorizer.group('dapr.io').resource('components').namespace(request.namespace).check('list').allowed()"
- name: secrets.operator.dapr.io
  {{- include "dapr.operatorWebhook" (dict "scope" . "resources" (list "components" "configurations" "httpendpoints" "mcpservers")) | nindent 2 }}
  matchConditions:
  # The chart creates daprsystem before an operator runs.
  - name: not-daprsystem
    expression: "request.name != 'daprsystem'"
  - name: may-get-secrets
    expression: "authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()"
{{- end }}
{{- end }}

{{/*
Takes the values. Returns "true" if the operator has these webhooks, otherwise nothing. Whoever may write them can have
every new Secret sent anywhere, so only an operator that may read all Secrets gets them.
*/}}
{{- define "dapr.operatorAdvises" -}}
{{- $isRestricted := or .global.hardened .global.rbac.namespaced .dapr_operator.secretNamespaces -}}
{{- if and (ne .dapr_sidecar_injector.advice "none") (not $isRestricted) }}true{{ end -}}
{{- end -}}

{{/* dict "scope" . "resources" list */}}
{{- define "dapr.operatorWebhook" -}}
clientConfig:
  service:
    namespace: {{ .scope.Release.Namespace }}
    name: dapr-webhook
rules:
- apiGroups: ["dapr.io"]
  apiVersions: ["*"]
  resources: {{ toJson .resources }}
  operations: ["CREATE", "UPDATE"]
failurePolicy: Ignore
timeoutSeconds: 3
sideEffects: None
admissionReviewVersions: ["v1"]
{{- end -}}
