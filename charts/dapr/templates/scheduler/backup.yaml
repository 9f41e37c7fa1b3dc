{{- include "dapr.prepare" . }}
{{- if include "dapr.schedulerBackups" .V }}
{{- with .Scope.dapr_scheduler }}
# Pods of their own, so that a full or failed volume for backups hurts no replica.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: dapr-scheduler-backup
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-scheduler-backup
    {{- include "dapr.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A pod that cannot start would prevent all later backups.
      activeDeadlineSeconds: 10800
      template:
        metadata:
          labels:
            {{- include "dapr.podLabels" (dict "scope" . "app" "dapr-scheduler-backup" "image" .Values.image.name) | nindent 12 }}
          # Sentry gives the pod the scheduler's identity.
          annotations:
            {{- include "dapr.merged" (list .Values.statefulsetAnnotations (dict "dapr.io/control-plane" "scheduler")) | nindent 12 }}
        spec:
          restartPolicy: Never
          serviceAccountName: dapr-scheduler
          {{- if .Values.global.mtls.mountSentryVolume }}
          automountServiceAccountToken: false
          {{- else }}
          {{- include "dapr.tokenMount" . | nindent 10 }}
          {{- end }}
          enableServiceLinks: false
          {{- if int .Values.securityContext.fsGroup }}
          securityContext:
            fsGroup: {{ include "dapr.text" .Values.securityContext.fsGroup }}
          {{- end }}
          containers:
          - name: dapr-scheduler-backup
            image: {{ include "dapr.schedulerImage" (dict "scope" . "name" .Values.image.name "default" "scheduler") | quote }}
            imagePullPolicy: {{ .Values.global.imagePullPolicy }}
            {{- include "dapr.securityContext" (dict "scope" . "runAs" (dict "runAsNonRoot" .Values.securityContext.runAsNonRoot)) | nindent 12 }}
            {{- include "dapr.resources" (dict "own" .Values.backup.resources "cpu" "25m" "memory" "32Mi") | nindent 12 }}
            volumeMounts:
            - name: backups
              mountPath: /backups
            {{- include "dapr.identityMounts" . | nindent 12 }}
            command:
            - "/scheduler"
            # With `restore` as the first argument, the pod restores a backup.
            args:
            - "backup"
            - "/backups"
            - "--address=dapr-scheduler-server-a.{{ .Release.Namespace }}.svc{{ .Values.global.dnsSuffix }}:{{ .Values.ports.etcdGRPCPeerPort }}"
            {{- include "dapr.tlsArgs" . | nindent 12 }}
            env:
            {{- include "dapr.namespaceEnv" . | nindent 12 }}
            - name: DAPRCP_BACKUP_KEEP
              value: {{ include "dapr.text" .Values.backup.keep | quote }}
          volumes:
          - name: backups
            persistentVolumeClaim:
              claimName: {{ .Values.backup.existingClaim | quote }}
          {{- include "dapr.identityVolumes" . | nindent 10 }}
          {{- include "dapr.affinity" (dict "scope" .) | nindent 10 }}
          {{- include "dapr.scheduling" . | nindent 10 }}
{{- end }}
{{- end }}
