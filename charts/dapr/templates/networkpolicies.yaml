{{- include "dapr.prepare" . }}
{{- if .V.global.networkPolicy.enabled }}
{{- $v := .V }}
{{- $policy := $v.global.networkPolicy }}
{{- /* No selector matches sidecars on the network of their host. The services authenticate every client. */}}
{{- $anywhere := list }}
{{- $pods := dict }}
{{- range list "dapr-sentry" "dapr-placement-server" "dapr-scheduler-server" "dapr-scheduler-backup" }}
{{- $_ := set $pods . (list (dict "podSelector" (dict "matchLabels" (dict "app" .)))) }}
{{- end }}
{{- $toAPIServer := include "dapr.toAPIServer" $policy | fromJsonArray }}
{{- $toSentry := dict "ports" (list $v.dapr_sentry.ports.targetPort) "peers" (index $pods "dapr-sentry") }}

{{- /* Sidecars list and watch resources. The API server calls the webhook that converts Subscriptions. The
operator asks placement for stranded sidecars. */}}
{{- $fromOperator := append $toAPIServer $toSentry }}
{{- with $v.dapr_operator.placementPort }}
{{- $placing := ternary "dapr-scheduler-server" "dapr-placement-server" (empty (include "dapr.placementEnabled" $v.global)) }}
{{- $fromOperator = append $fromOperator (dict "ports" (list .) "peers" (index $pods $placing)) }}
{{- end }}
{{ include "dapr.networkPolicy" (dict "scope" .Scope.dapr_operator "app" "dapr-operator"
  "ingress" (list
    (dict "ports" (list $v.dapr_operator.ports.targetPort) "peers" $anywhere)
    (dict "ports" (list 19443) "peers" $policy.webhookFrom))
  "egress" $fromOperator) }}
---
{{- /* Sidecars and the control plane request certificates. Any client may read the OIDC documents. */}}
{{- $fromCallers := list (dict "ports" (list $v.dapr_sentry.ports.targetPort) "peers" $anywhere) }}
{{- if $v.dapr_sentry.oidc.enabled }}
{{- $fromCallers = append $fromCallers (dict "ports" (list 9080) "peers" list) }}
{{- end }}
{{ include "dapr.networkPolicy" (dict "scope" .Scope.dapr_sentry "app" "dapr-sentry"
  "ingress" $fromCallers
  "egress" (concat $toAPIServer (include "dapr.toOpenBao" $v.dapr_sentry.externalIssuer | fromJsonArray))) }}
{{- if $v.dapr_sidecar_injector.enabled }}
---
{{- /* The API server calls the webhook, on managed clusters through a proxy or a tunnel. */}}
{{ include "dapr.networkPolicy" (dict "scope" .Scope.dapr_sidecar_injector "app" "dapr-sidecar-injector"
  "ingress" (list (dict "ports" (list 4000) "peers" $policy.webhookFrom))
  "egress" (append $toAPIServer $toSentry)) }}
{{- end }}
{{- if include "dapr.placementEnabled" $v.global }}
---
{{- /* Sidecars report their actor types. Replicas exchange Raft messages. */}}
{{- $raft := dict "ports" (list $v.dapr_placement.ports.raftRPCPort) "peers" (index $pods "dapr-placement-server") }}
{{ include "dapr.networkPolicy" (dict "scope" .Scope.dapr_placement "app" "dapr-placement-server"
  "ingress" (list (dict "ports" (list $v.dapr_placement.ports.apiPort) "peers" $anywhere) $raft)
  "egress" (list $raft $toSentry)) }}
{{- end }}
{{- if $v.global.scheduler.enabled }}
---
{{- /* Sidecars schedule and receive jobs. Replicas replicate them. */}}
{{- $etcd := dict "ports" (list 2379 2380) "peers" (index $pods "dapr-scheduler-server") }}
{{- $fromSidecars := ternary (list 50006) (list 50006 50005) (empty (include "dapr.schedulerServesPlacement" $v)) }}
{{- $toScheduler := list (dict "ports" $fromSidecars "peers" $anywhere) $etcd }}
{{- if include "dapr.schedulerBackups" $v }}
{{- $toScheduler = append $toScheduler (dict "ports" (list 2380) "peers" (index $pods "dapr-scheduler-backup")) }}
{{- end }}
{{ include "dapr.networkPolicy" (dict "scope" .Scope.dapr_scheduler "app" "dapr-scheduler-server"
  "ingress" $toScheduler
  "egress" (concat $toAPIServer (list $toSentry $etcd))) }}
{{- end }}
{{- if include "dapr.schedulerBackups" $v }}
---
{{ include "dapr.networkPolicy" (dict "scope" .Scope.dapr_scheduler "app" "dapr-scheduler-backup"
  "ingress" list
  "egress" (list $toSentry (dict "ports" (list 2380) "peers" (index $pods "dapr-scheduler-server")))) }}
{{- end }}
{{- if $policy.ciliumWebhooks }}
{{- range $app, $port := dict "dapr-operator" 19443 "dapr-sidecar-injector" 4000 }}
---
{{ include "dapr.ciliumPolicy" (dict "scope" $.Scope.dapr_config "name" (print $app "-webhook") "apps" (list $app) "port" $port) }}
{{- end }}
{{- end }}
{{- if $policy.cilium }}
---
{{ include "dapr.ciliumPolicy" (dict "scope" .Scope.dapr_config "name" "dapr-to-api-server"
  "apps" (list "dapr-operator" "dapr-sentry" "dapr-sidecar-injector" "dapr-scheduler-server")) }}
{{- end }}
{{- end }}
