{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_sentry }}
{{- $tls := .Values.tls }}
{{- $names := .Values.global.issuerFilenames }}
{{- /*
Helm deletes a certificate authority that former values have written, with server-side apply even in a new installation.
Only a running sentry restores it. So until one is ready, a Secret that Helm keeps stays out of the release.
*/}}
{{- $marks := default dict .Installed.bundle.annotations }}
{{- $isDropped := and (hasKey $marks "dapr.io/ca-in-values") (hasKey $marks "helm.sh/resource-policy") (not $tls.root.certPEM) }}
{{- $isPostponed := and $isDropped (not .Installed.isSentryReady) }}
# Sentry has no right to create these two objects, and writes only their `data`. Without
# certificates in the values, `data` is not rendered, so an upgrade keeps what sentry wrote.
# Both outlive the release, because running sidecars trust only this certificate authority.
{{- if not (or $tls.external $isPostponed) }}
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
{{- if and $tls.issuer.certPEM $tls.issuer.keyPEM $tls.root.certPEM }}
    # Sentry does not rotate it unasked, because the next upgrade or rollback would restore it.
    dapr.io/ca-in-values: "true"
data:
  {{ default "issuer.crt" $names.cert }}: {{ b64enc $tls.issuer.certPEM }}
  {{ default "issuer.key" $names.key }}: {{ b64enc $tls.issuer.keyPEM }}
  {{ include "dapr.anchorsName" .Values }}: {{ b64enc $tls.root.certPEM }}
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
