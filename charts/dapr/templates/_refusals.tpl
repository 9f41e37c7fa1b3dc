{{/*
Refuses values before anything changes, if the API server would refuse them in the middle of an upgrade, or
if running applications would be disconnected.
dict "root" . "v" values "installed" the result of `dapr.lookUp`
*/}}
{{- define "dapr.refuse" -}}
{{- include "dapr.refusePartialCA" .v.dapr_sentry.tls -}}
{{- include "dapr.refusePartialIssuer" .v.dapr_sentry -}}
{{- include "dapr.refuseTwoPasswords" .v.dapr_scheduler -}}
{{- include "dapr.refuseOtherScheduler" .v.dapr_scheduler -}}
{{- include "dapr.refusePlacementWithoutScheduler" .v.global -}}
{{- include "dapr.refuseBackupsWithoutVolume" .v.dapr_scheduler.backup -}}
{{- include "dapr.refuseSilentMetrics" .v.global.prometheus -}}
{{- include "dapr.refuseReservedKeys" .v -}}
{{- include "dapr.refuseMissingNamespaces" .v -}}
{{- include "dapr.refuseExpiredLeftover" . -}}
{{- if not .v.global.allowDisruptiveUpgrade }}{{ include "dapr.refuseDisruption" . }}{{ end -}}
{{- end -}}

{{- define "dapr.refusePartialCA" -}}
{{- if and .external (or .root.certPEM .issuer.certPEM .issuer.keyPEM) -}}
{{- fail "dapr_sentry.tls.external is true, so the certificate authority is managed outside of this chart: remove root.certPEM, issuer.certPEM and issuer.keyPEM of dapr_sentry.tls" -}}
{{- end -}}
{{- $missing := list -}}
{{- range $name, $pem := dict "root.certPEM" .root.certPEM "issuer.certPEM" .issuer.certPEM "issuer.keyPEM" .issuer.keyPEM -}}
{{- if not $pem }}{{ $missing = append $missing (print "dapr_sentry.tls." $name) }}{{ end -}}
{{- end -}}
{{- if and $missing (lt (len $missing) 3) -}}
{{- fail (printf "a certificate authority needs root.certPEM, issuer.certPEM and issuer.keyPEM of dapr_sentry.tls; missing: %s" (join ", " $missing)) -}}
{{- end -}}
{{- end -}}

{{- define "dapr.refuseTwoPasswords" -}}
{{- if and .etcdClientPassword .etcdClientPasswordSecret.name -}}
{{- fail "dapr_scheduler.etcdClientPassword and dapr_scheduler.etcdClientPasswordSecret mean the same: set one of them" -}}
{{- end -}}
{{- end -}}

{{/* Refuses settings that the chosen scheduler does not have. */}}
{{- define "dapr.refuseOtherScheduler" -}}
{{- if and (include "dapr.externalEtcd" .) (eq .implementation "rust") -}}
{{- fail "dapr_scheduler.implementation is rust, and that scheduler uses no etcd: remove etcdEmbed, etcdClientEndpoints, etcdClientUsername, etcdClientPassword and etcdClientPasswordSecret" -}}
{{- end -}}
{{- if and (ne (int .replicas) 3) (ne .implementation "rust") -}}
{{- fail (printf "dapr_scheduler.replicas is %d, but upstream's scheduler always has 3: remove it, or set dapr_scheduler.implementation to rust" (int .replicas)) -}}
{{- end -}}
{{- range $key := list "appSpaceQuota" "namespaceSpaceQuota" "maxJobSize" -}}
{{- if and (index $ $key) (ne $.implementation "rust") -}}
{{- fail (printf "dapr_scheduler.%s is set, but upstream's scheduler has no such limit: remove it, or set dapr_scheduler.implementation to rust" $key) -}}
{{- end -}}
{{- end -}}
{{- if and .backup.schedule (ne .implementation "rust") -}}
{{- fail "dapr_scheduler.backup.schedule is set, but upstream's scheduler has no backups: remove it, or set dapr_scheduler.implementation to rust" -}}
{{- end -}}
{{- end -}}

{{/* The messages begin like upstream's. */}}
{{- define "dapr.refusePlacementWithoutScheduler" -}}
{{- if .scheduler.placement.enabled -}}
{{- if not .scheduler.enabled -}}
{{- fail "global.scheduler.placement.enabled requires global.scheduler.enabled, which is false: nothing would place actors" -}}
{{- else if not .actors.enabled -}}
{{- fail "global.scheduler.placement.enabled requires global.actors.enabled, which is false: sidecars would have no actors" -}}
{{- else if ne .actors.serviceName "placement" -}}
{{- fail (printf "global.scheduler.placement.enabled requires global.actors.serviceName=placement, but it is %q" .actors.serviceName) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "dapr.refuseBackupsWithoutVolume" -}}
{{- if and .schedule (not .existingClaim) -}}
{{- fail "dapr_scheduler.backup.schedule needs a volume: create a PersistentVolumeClaim, and set dapr_scheduler.backup.existingClaim to its name" -}}
{{- end -}}
{{- end -}}

{{- define "dapr.refuseSilentMetrics" -}}
{{- if and (not .enabled) (or .podMonitor.enabled .alerts.enabled .dashboards.enabled) -}}
{{- fail "global.prometheus.podMonitor, alerts and dashboards need global.prometheus.enabled: without it there are no metrics" -}}
{{- end -}}
{{- end -}}

{{/*
Refuses Roles in namespaces that do not exist, because Helm would stop there in the middle of an upgrade. It
reads Namespaces only if the values name some, because the user may have no right to read them.
*/}}
{{- define "dapr.refuseMissingNamespaces" -}}
{{- $reader := .dapr_rbac.secretReader -}}
{{- $named := dict
  "global.rbac.namespaces" (default list (rest .global.rbac.namespaces))
  "dapr_operator.secretNamespaces" (default list .dapr_operator.secretNamespaces)
  "dapr_rbac.secretReader.namespace" (ternary (list $reader.namespace) list (eq $reader.enabled true)) -}}
{{- range $path, $names := $named -}}
{{- range without (compact $names) "default" -}}
{{- if and (lookup "v1" "Namespace" "" "default") (not (lookup "v1" "Namespace" "" .)) -}}
{{- fail (printf "%s names %s, which does not exist: create it first" $path .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Refuses labels and annotations that the chart itself sets. */}}
{{- define "dapr.refuseReservedKeys" -}}
{{- range $path, $map := dict "global.labels" .global.labels "global.k8sLabels" .global.k8sLabels -}}
{{- if hasKey (default dict $map) "app" -}}
{{- fail (printf "%s must not have the key app: Services and disruption budgets find pods by it" $path) -}}
{{- end -}}
{{- end -}}
{{- range $path, $map := dict
  "dapr_operator.deploymentAnnotations" .dapr_operator.deploymentAnnotations
  "dapr_sentry.deploymentAnnotations" .dapr_sentry.deploymentAnnotations
  "dapr_sidecar_injector.deploymentAnnotations" .dapr_sidecar_injector.deploymentAnnotations
  "dapr_placement.statefulsetAnnotations" .dapr_placement.statefulsetAnnotations
  "dapr_scheduler.statefulsetAnnotations" .dapr_scheduler.statefulsetAnnotations -}}
{{- if hasKey (default dict $map) "dapr.io/control-plane" -}}
{{- fail (printf "%s must not have the key dapr.io/control-plane: sentry identifies the service by it" $path) -}}
{{- end -}}
{{- end -}}
{{- end -}}
