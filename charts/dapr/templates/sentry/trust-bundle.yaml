{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_sentry }}
{{- $tls := .Values.tls }}
{{- $names := .Values.global.issuerFilenames }}
# Sentry has no right to create these two objects, and writes only their `data`. Without
# certificates in the values, `data` is not rendered, so an upgrade keeps what sentry wrote.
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
    {{- include "dapr.neverPruned" . | nindent 4 }}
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
{{- if $tls.root.certPEM }}
data:
  {{ include "dapr.anchorsName" .Values }}: {{ toJson $tls.root.certPEM }}
{{- end }}
{{- end }}
