{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_sidecar_injector }}
{{- if .Values.enabled }}
{{ include "dapr.injectionWebhook" (dict "scope" . "name" "dapr-sidecar-injector") }}
  {{- if and .Values.webhookOnlyAnnotatedPods (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
  # Any value of the annotation, because the injector warns about values that look like `true`.
  matchConditions:
  - name: dapr-enabled-annotation
    expression: "has(object.metadata.annotations) && 'dapr.io/enabled' in object.metadata.annotations"
  {{- end }}
{{- if .Values.seesEveryPod }}
---
# The API server calls webhooks in the order of these names, and never returns to one that it has left out. So this one
# comes last, for pods that another webhook has annotated or labelled in between.
{{ include "dapr.injectionWebhook" (dict "scope" . "name" (include "dapr.lastWebhook" .)) }}
  matchConditions:
  - name: lacks-its-sidecar
    expression: {{ include "dapr.lacksSidecar" . | quote }}
  - name: unseen
    expression: {{ print "!" (include "dapr.wasSkipped" .) | quote }}
{{- end }}
{{- if ne .Values.advice "none" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: dapr-sidecar-injector
  labels:
    app: dapr-sidecar-injector
    {{- include "dapr.labels" . | nindent 4 }}
  {{- with .Values.webhookAnnotations }}
  annotations:
    {{- include "dapr.merged" (list .) | nindent 4 }}
  {{- end }}
# Checks workloads and Dapr's resources, and changes nothing. The injector writes the caBundle of the first webhook
# here, too.
webhooks:
- name: advice.sidecar-injector.dapr.io
  clientConfig:
    service:
      namespace: {{ .Release.Namespace }}
      name: dapr-sidecar-injector
      path: "/advise"
  rules:
  - apiGroups: ["apps"]
    apiVersions: ["v1"]
    resources: ["deployments", "statefulsets", "daemonsets", "replicasets"]
    operations: ["CREATE", "UPDATE"]
  - apiGroups: ["batch"]
    apiVersions: ["v1"]
    resources: ["jobs", "cronjobs"]
    operations: ["CREATE", "UPDATE"]
  - apiGroups: ["dapr.io"]
    apiVersions: ["*"]
    resources:
      ["components", "configurations", "httpendpoints", "mcpservers", "resiliencies", "subscriptions", "workflowaccesspolicies"]
    operations: ["CREATE", "UPDATE"]
  failurePolicy: Ignore
  timeoutSeconds: 3
  sideEffects: None
  admissionReviewVersions: ["v1"]
  # Workloads with any annotation of Dapr, on themselves or on their pod templates. All resources but daprsystem,
  # which the chart creates before an injector runs.
  matchConditions:
  - name: dapr-annotation
    expression: >-
      request.resource.group == 'dapr.io' ? object.metadata.name != 'daprsystem' :
      [object, has(object.spec.jobTemplate) ? object.spec.jobTemplate.spec.template : object.spec.template]
      .exists(part, has(part.metadata.annotations) && part.metadata.annotations.exists(key, key.startsWith('dapr.io/')))
  {{- include "dapr.injectorSelectors" . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{- define "dapr.lastWebhook" }}zzzzzzzz-dapr-sidecar-injector{{ end }}

{{- /* dict "scope" . "name" name: a webhook configuration that sends new pods to the injector. Conditions may follow. */}}
{{- define "dapr.injectionWebhook" }}
{{- $name := .name }}
{{- with .scope -}}
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: {{ $name }}
  labels:
    app: dapr-sidecar-injector
    {{- include "dapr.labels" . | nindent 4 }}
  {{- with .Values.webhookAnnotations }}
  annotations:
    {{- include "dapr.merged" (list .) | nindent 4 }}
  {{- end }}
# The injector writes the caBundle of the first webhook, so add none before it.
webhooks:
- name: sidecar-injector.dapr.io
  reinvocationPolicy: IfNeeded
  clientConfig:
    service:
      namespace: {{ .Release.Namespace }}
      name: dapr-sidecar-injector
      path: "/mutate"
  rules:
  - apiGroups: [""]
    apiVersions: ["v1"]
    resources: ["pods"]
    operations: ["CREATE"]
  failurePolicy: {{ .Values.webhookFailurePolicy }}
  timeoutSeconds: {{ .Values.webhookTimeoutSeconds }}
  sideEffects: None
  admissionReviewVersions: ["v1", "v1beta1"]
  {{- include "dapr.injectorSelectors" . | nindent 2 }}
{{- end }}
{{- end }}
