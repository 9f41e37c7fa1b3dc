{{/* Environment of the injector, with upstream's names and order. Added settings are variables, because
upstream's image would refuse unknown flags. */}}
{{- define "dapr.injectorEnv" -}}
{{- $values := .Values -}}
{{- include "dapr.validateSidecarUser" $values -}}
- name: DAPR_TRUST_ANCHORS_FILE
  value: {{ include "dapr.anchorsFile" . }}
- name: DAPR_CONTROL_PLANE_TRUST_DOMAIN
  value: {{ $values.global.mtls.controlPlaneTrustDomain | quote }}
- name: DAPR_SENTRY_ADDRESS
  value: {{ include "dapr.sentryAddress" . | quote }}
{{- with $values.kubeClusterDomain }}
- name: KUBE_CLUSTER_DOMAIN
  value: {{ . | quote }}
{{- end }}
- name: SIDECAR_IMAGE
  value: {{ include "dapr.runtimeImage" (dict "scope" . "name" $values.image.name "default" "daprd") | quote }}
- name: SIDECAR_IMAGE_PULL_POLICY
  value: {{ $values.sidecarImagePullPolicy | quote }}
- name: SIDECAR_RUN_AS_NON_ROOT
  value: {{ $values.sidecarRunAsNonRoot | quote }}
{{- if gt (int $values.sidecarRunAsUser) 0 }}
- name: SIDECAR_RUN_AS_USER
  value: {{ include "dapr.text" $values.sidecarRunAsUser | quote }}
{{- end }}
{{- if gt (int $values.sidecarRunAsGroup) 0 }}
- name: SIDECAR_RUN_AS_GROUP
  value: {{ include "dapr.text" $values.sidecarRunAsGroup | quote }}
{{- end }}
- name: ENABLE_K8S_DOWNWARD_APIS
  value: {{ $values.enableK8sDownwardAPIs | quote }}
- name: SIDECAR_DROP_ALL_CAPABILITIES
  value: {{ $values.sidecarDropALLCapabilities | quote }}
- name: SIDECAR_READ_ONLY_ROOT_FILESYSTEM
  value: {{ $values.sidecarReadOnlyRootFilesystem | quote }}
- name: NATIVE_SIDECAR_ENABLED
  value: {{ $values.nativeSidecar | quote }}
{{- if $values.nativeSidecarFirst }}
- name: DAPRCP_INJECTOR_NATIVE_SIDECAR_FIRST
  value: "true"
{{- end }}
- name: DAPRCP_INJECTOR_MAX_LEASE_DURATION
  value: {{ ternary (include "dapr.maxLeaseDuration" $values.global.actors) "0s" $values.global.actors.lease | quote }}
{{- with $values.oneJobStreamSince }}
- name: DAPRCP_INJECTOR_ONE_JOB_STREAM_SINCE
  value: {{ . | quote }}
{{- end }}
{{- if $values.tcpKeepalive }}
- name: DAPRCP_INJECTOR_TCP_KEEPALIVE
  value: "true"
{{- end }}
{{- if $values.sidecarGoMemLimit }}
- name: DAPRCP_INJECTOR_GO_MEM_LIMIT
  value: "true"
{{- end }}
{{- with $values.global.emptyDirSizeLimit }}
- name: DAPRCP_INJECTOR_EMPTY_DIR_SIZE_LIMIT
  value: {{ include "dapr.text" . | quote }}
{{- end }}
{{- with $values.resources.sidecarContainer }}
- name: DAPRCP_INJECTOR_SIDECAR_RESOURCES
  value: {{ toJson . | quote }}
{{- end }}
{{- with $values.annotationDefaults }}
- name: DAPRCP_INJECTOR_ANNOTATION_DEFAULTS
  value: {{ toJson . | quote }}
{{- end }}
{{- with $values.annotationFlags }}
- name: DAPRCP_INJECTOR_ANNOTATION_FLAGS
  value: {{ toJson . | quote }}
{{- end }}
{{- if $values.seesEveryPod }}
- name: DAPRCP_INJECTOR_LAST_WEBHOOK
  value: {{ include "dapr.lastWebhook" . }}
{{- end }}
- name: DAPRCP_INJECTOR_ADVICE
  value: {{ $values.advice | quote }}
{{- with rest $values.global.rbac.namespaces }}
- name: DAPRCP_INJECTOR_WATCH_NAMESPACE
  value: {{ join "," . | quote }}
{{- end }}
{{ include "dapr.namespaceEnv" . }}
{{- with $values.ignoreEntrypointTolerations }}
- name: IGNORE_ENTRYPOINT_TOLERATIONS
  value: {{ . | quote }}
{{- end }}
{{- include "dapr.injectorServiceEnv" $values }}
{{- with $values.allowedServiceAccounts }}
- name: ALLOWED_SERVICE_ACCOUNTS
  value: {{ . | quote }}
{{- end }}
{{- with $values.allowedServiceAccountsPrefixNames }}
- name: ALLOWED_SERVICE_ACCOUNTS_PREFIX_NAMES
  value: {{ . | quote }}
{{- end }}
{{- end -}}

{{- define "dapr.injectorServiceEnv" }}
- name: ACTORS_ENABLED
  value: {{ .global.actors.enabled | quote }}
- name: ACTORS_SERVICE_NAME
  value: {{ .global.actors.serviceName | quote }}
- name: ACTORS_SERVICE_ADDRESS
  value: {{ include "dapr.serviceAddress" (dict "key" "global.actors.serviceName" "name" .global.actors.serviceName) | quote }}
{{- with .global.reminders.serviceName }}
- name: REMINDERS_SERVICE_NAME
  value: {{ . | quote }}
- name: REMINDERS_SERVICE_ADDRESS
  value: {{ include "dapr.serviceAddress" (dict "key" "global.reminders.serviceName" "name" .) | quote }}
{{- end }}
{{- end -}}

{{/* Upstream's checks, with upstream's error messages. */}}
{{- define "dapr.validateSidecarUser" -}}
{{- $user := int .sidecarRunAsUser -}}
{{- if and (eq .sidecarRunAsNonRoot false) (ne $user 0) -}}
{{- fail "sidecarRunAsUser must be 0 or value ommited when sidecarRunAsNonRoot is false" -}}
{{- end -}}
{{- if and (eq .sidecarRunAsNonRoot true) (not (kindIs "invalid" .sidecarRunAsUser)) (le $user 0) -}}
{{- fail "sidecarRunAsUser must positive when sidecarRunAsNonRoot is true (or default)" -}}
{{- end -}}
{{- end -}}
