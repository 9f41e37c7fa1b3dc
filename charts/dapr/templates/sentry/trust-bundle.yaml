{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_sentry }}
{{- $tls := .Values.tls }}
{{- $names := .Values.global.issuerFilenames }}
{{- $keys := list (default "issuer.crt" $names.cert) (default "issuer.key" $names.key) (include "dapr.anchorsName" .Values) }}
{{- $data := dict }}
{{- if $tls.root.certPEM }}
{{- range $i, $pem := list $tls.issuer.certPEM $tls.issuer.keyPEM $tls.root.certPEM }}{{ $_ := set $data (index $keys $i) (b64enc $pem) }}{{ end }}
{{- else if and .Installed.isLeftover (dig "annotations" "dapr.io/ca-in-values" "" .Installed.bundle) }}
{{- /* Server-side apply would delete what the former values have written, and no sentry runs that could restore it. */}}
{{- $data = pick .Installed.bundleData (index $keys 0) (index $keys 1) (index $keys 2) }}
{{- end }}
# Sentry has no right to create these two objects, and writes only their `data`. Without
# certificates in the values, `data` is not rendered, so an upgrade keeps what sentry wrote.
# Both outlive the release, because running sidecars trust only this certificate authority.
{{- if not $tls.external }}
apiVersion: v1
kind: Secret
metadata:
  name: dapr-trust-bundle
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-sentry
    {{- include "dapr.labels" . | nindent 4 }}
  annotations:
    {{- include "dapr.kept" . | nindent 4 }}
{{- with $data }}
    # Sentry does not rotate it unasked, because the next upgrade or rollback would restore it.
    dapr.io/ca-in-values: "true"
data:
  {{- toYaml . | nindent 2 }}
{{- end }}
---
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: dapr-trust-bundle
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-sentry
    {{- include "dapr.labels" . | nindent 4 }}
  annotations:
    {{- include "dapr.kept" . | nindent 4 }}
    # For the next installation, because the Configuration with these settings is deleted with the release.
    dapr.io/mtls: {{ pick .Values.global.mtls "enabled" "controlPlaneTrustDomain" | toJson | quote }}
{{- if $tls.root.certPEM }}
data:
  {{ include "dapr.anchorsName" .Values }}: {{ toJson $tls.root.certPEM }}
{{- end }}
{{- end }}
