{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_sentry }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: dapr-sentry
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-sentry
    {{- include "dapr.labels" . | nindent 4 }}
  {{- include "dapr.workloadAnnotations" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      app: dapr-sentry
  template:
    metadata:
      labels:
        {{- include "dapr.podLabels" (dict "scope" . "app" "dapr-sentry" "image" .Values.image.name) | nindent 8 }}
      annotations:
        {{- include "dapr.podAnnotations" (dict "scope" . "name" "sentry" "extra" .Values.deploymentAnnotations) | nindent 8 }}
    spec:
      serviceAccountName: dapr-sentry
      {{- include "dapr.tokenMount" . | nindent 6 }}
      enableServiceLinks: false
      {{- with .Values.global.initContainers.sentry }}
      initContainers:
        {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
      - name: dapr-sentry
        image: {{ include "dapr.controlPlaneImage" (dict "scope" . "name" .Values.image.name "default" "sentry") | quote }}
        imagePullPolicy: {{ .Values.global.imagePullPolicy }}
        {{- include "dapr.probes" (dict "scope" . "port" 8080) | nindent 8 }}
        {{- include "dapr.securityContext" (dict "scope" . "runAs" (dict "runAsNonRoot" .Values.runAsNonRoot)) | nindent 8 }}
        env:
        {{- include "dapr.env" (dict "scope" . "service" "sentry" "own" (print (include "dapr.namespaceEnv" .) (include "dapr.externalIssuerEnv" .Values.externalIssuer))) | nindent 8 }}
        ports:
        - containerPort: 50001
        {{- include "dapr.metricsContainerPort" . | nindent 8 }}
        {{- include "dapr.debugContainerPort" . | nindent 8 }}
        {{- if .Values.oidc.enabled }}
        - name: oidc
          containerPort: 9080
          protocol: TCP
        {{- end }}
        {{- /* On a busy node the request is the pod's share of the CPU, and every starting sidecar waits for this pod. */}}
        {{- include "dapr.resources" (dict "own" .Values.resources "cpu" "100m" "memory" "32Mi") | nindent 8 }}
        volumeMounts:
        # Only the mode `standalone` and upstream's sentry read these files. Without the folder, the latter exits.
        - name: credentials
          mountPath: /var/run/secrets/dapr.io/credentials
          readOnly: true
        {{- if .Values.externalIssuer.openbao.address }}
        - name: openbao-token
          mountPath: /var/run/secrets/dapr.io/openbao
          readOnly: true
        {{- end }}
        {{- with .Values.global.extraVolumeMounts.sentry }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- include "dapr.command" (dict "scope" . "binary" "/sentry" "apiVersion" true) | nindent 8 }}
        - "--mode"
        - {{ .Values.mode | quote }}
        - "--log-level"
        - {{ .Values.logLevel | quote }}
        {{- include "dapr.logAsJsonArg" . | nindent 8 }}
        {{- include "dapr.metricsArgs" . | nindent 8 }}
        - "--trust-domain"
        - {{ .Values.global.mtls.controlPlaneTrustDomain | quote }}
        {{- range $flag, $name := dict "ca" .Values.global.issuerFilenames.ca "certificate" .Values.global.issuerFilenames.cert "key" .Values.global.issuerFilenames.key }}
        {{- with $name }}
        - "--issuer-{{ $flag }}-filename"
        - {{ . | quote }}
        {{- end }}
        {{- end }}
        {{- include "dapr.jwtArgs" . | nindent 8 }}
        {{- include "dapr.oidcArgs" . | nindent 8 }}
        {{- range .Values.extraArgs }}
        - {{ include "dapr.text" . | toJson }}
        {{- end }}
      {{- with .Values.global.extraContainers.sentry }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      volumes:
      - name: credentials
        secret:
          secretName: dapr-trust-bundle
          {{- /* The files belong to root, so with this mode sentry cannot read them. */}}
          {{- if ne .Values.mode "standalone" }}
          defaultMode: 288 # 0440
          {{- end }}
      {{- if .Values.externalIssuer.openbao.address }}
      # With its own audience, OpenBao cannot use this token at the API server.
      - name: openbao-token
        projected:
          sources:
          - serviceAccountToken:
              path: token
              audience: {{ .Values.externalIssuer.openbao.audience | quote }}
              expirationSeconds: 600
      {{- end }}
      {{- with .Values.global.extraVolumes.sentry }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- include "dapr.affinity" (dict "scope" . "app" "dapr-sentry" "spread" .Values.global.ha.enabled "byPolicy" false) | nindent 6 }}
      {{- include "dapr.spread" (dict "app" "dapr-sentry" "replicas" .Values.replicas) | nindent 6 }}
      {{- include "dapr.scheduling" . | nindent 6 }}
{{- end }}

{{- define "dapr.jwtArgs" -}}
{{- with .Values.jwt }}
{{- if .enabled }}
- "--jwt-enabled=true"
{{- with .keyFilename }}
- "--jwt-key-filename={{ . }}"
{{- end }}
{{- with .jwksFilename }}
- "--jwks-filename={{ . }}"
{{- end }}
{{- with .issuer }}
- "--jwt-issuer={{ . }}"
{{- end }}
{{- with .signingAlgorithm }}
- "--jwt-signing-algorithm={{ . }}"
{{- end }}
{{- with .keyID }}
- "--jwt-key-id={{ . }}"
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "dapr.oidcArgs" -}}
{{- with .Values.oidc }}
{{- if .enabled }}
- "--oidc-enabled=true"
- "--oidc-server-listen-address=0.0.0.0"
{{- with .jwksURI }}
- "--oidc-jwks-uri={{ . }}"
{{- end }}
{{- with .pathPrefix }}
- "--oidc-path-prefix={{ . }}"
{{- end }}
{{- with .allowedHosts }}
- "--oidc-allowed-hosts={{ join "," . }}"
{{- end }}
{{- with .tls.certFile }}
- "--oidc-server-tls-cert-file={{ . }}"
{{- end }}
{{- with .tls.keyFile }}
- "--oidc-server-tls-key-file={{ . }}"
{{- end }}
- "--oidc-server-tls-enabled={{ ternary "true" "false" (eq .tls.enabled true) }}"
{{- end }}
{{- end }}
{{- end -}}
