{{/*
Reads what is installed in the cluster. `helm upgrade` can do that. `helm template`, which Argo CD
uses, cannot; global.installed and dapr_placement.volumeclaims.enabled describe the cluster instead.
*/}}

{{/*
dict "root" . "v" values "installed" dict: fills `installed` with
  owner      name and namespace of the release that has the cluster-wide objects
  mtls       enabled and controlPlaneTrustDomain of the control plane that runs, or that was uninstalled
  anchors    current trust anchors, PEM
  bundle     metadata of the Secret with the certificate authority
  bundleData `data` of that Secret
  isLeftover whether that Secret exists without a sentry, as after `helm uninstall`
  sentry     whose sentry runs, `rust` or `upstream`; `upstream` also if there is none
  isSentryReady  whether a replica of sentry is ready
  image      image of the running operator
  sidecar    image that the running injector adds
  sets       the StatefulSets by their names
  claims     volume claim templates by the name of their StatefulSet, if that is installed
  scheduler  whose scheduler runs, `rust` or `upstream`; empty if there is none
*/}}
{{- define "dapr.lookUp" -}}
{{- $namespace := .root.Release.Namespace -}}
{{- $installed := .installed -}}
{{- $said := .v.global.installed -}}
{{- $role := lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" "dapr-sentry" -}}
{{- $labels := dig "metadata" "annotations" dict $role -}}
{{- $_ := set $installed "owner" (dict "name" (get $labels "meta.helm.sh/release-name") "namespace" (get $labels "meta.helm.sh/release-namespace")) -}}
{{- $mtls := dict -}}
{{- $config := .v.dapr_config -}}
{{- if and $config.dapr_config_chart_included (.root.Capabilities.APIVersions.Has "dapr.io/v1alpha1/Configuration") -}}
{{- $mtls = dig "spec" "mtls" dict (lookup "dapr.io/v1alpha1" "Configuration" $namespace $config.dapr_default_system_config_name) -}}
{{- end -}}
{{- $bundle := lookup "v1" "Secret" $namespace "dapr-trust-bundle" -}}
{{- $_ := set $installed "bundle" (dig "metadata" dict $bundle) -}}
{{- $_ := set $installed "bundleData" (dig "data" dict $bundle) -}}
{{- $_ := set $installed "anchors" (default (default "" $said.trustAnchors) (dig "data" (include "dapr.anchorsName" .v) "" $bundle | b64dec)) -}}
{{- $sentry := lookup "apps/v1" "Deployment" $namespace "dapr-sentry" -}}
{{- $_ := set $installed "isLeftover" (and (not (empty $bundle)) (empty $sentry)) -}}
{{- if and $installed.isLeftover $installed.bundleData (not $mtls) -}}
{{- $mtls = lookup "v1" "ConfigMap" $namespace "dapr-trust-bundle" | dig "metadata" "annotations" "dapr.io/mtls" "{}" | fromJson -}}
{{- end -}}
{{- $_ := set $installed "mtls" (default (default dict $said.mtls) $mtls) -}}
{{- $_ := set $installed "sentry" (dig "spec" "template" "metadata" "labels" "dapr.io/implementation" "upstream" $sentry) -}}
{{- $_ := set $installed "isSentryReady" (gt (int (dig "status" "readyReplicas" 0 $sentry)) 0) -}}
{{- $_ := set $installed "hasAuthority" (contains "DAPRCP_SENTRY_EXTERNAL_TRUST_ANCHORS" (toJson $sentry.spec)) -}}
{{- range dig "spec" "template" "spec" "containers" list (lookup "apps/v1" "Deployment" $namespace "dapr-operator") -}}
{{- if eq .name "dapr-operator" }}{{ $_ := set $installed "image" .image }}{{ end -}}
{{- end -}}
{{- range dig "spec" "template" "spec" "containers" list (lookup "apps/v1" "Deployment" $namespace "dapr-sidecar-injector") -}}
{{- range .env }}{{ if eq .name "SIDECAR_IMAGE" }}{{ $_ := set $installed "sidecar" .value }}{{ end }}{{ end -}}
{{- end -}}
{{- $sets := dict -}}
{{- $claims := dict -}}
{{- $implementations := dict -}}
{{- range $name := list "dapr-placement-server" "dapr-scheduler-server" -}}
{{- with lookup "apps/v1" "StatefulSet" $namespace $name -}}
{{- $_ := set $sets $name . -}}
{{- $_ := set $claims $name (dig "spec" "volumeClaimTemplates" list .) -}}
{{- $_ := set $implementations $name (dig "spec" "template" "metadata" "labels" "dapr.io/implementation" "upstream" .) -}}
{{- end -}}
{{- end -}}
{{- $_ := set $installed "sets" $sets -}}
{{- $_ := set $installed "claims" $claims -}}
{{- $_ := set $installed "scheduler" (get $implementations "dapr-scheduler-server") -}}
{{- end -}}

{{/*
Returns "true" if an upgrade replaces upstream's scheduler and takes over its jobs, otherwise nothing. dict "v" values
"installed" the result of `dapr.lookUp`

An image that is a complete reference may be upstream's. Without volume claims, the jobs are in memory and end with the
old pods.
*/}}
{{- define "dapr.takesJobsOver" -}}
{{- $isOurs := and (include "dapr.ownScheduler" .v) (not (contains "/" .v.dapr_scheduler.image.name)) -}}
{{- if and $isOurs (eq .installed.scheduler "upstream") (get .installed.claims "dapr-scheduler-server") }}true{{ end -}}
{{- end -}}

{{/*
The scheduler's default CPU request, from the result of `dapr.lookUp`. One that runs with 25m
keeps that, because the node with its volume may have no room for more.
*/}}
{{- define "dapr.schedulerCpu" -}}
{{- $containers := dig "dapr-scheduler-server" "spec" "template" "spec" "containers" (list dict) .sets -}}
{{- if eq (toString (dig "resources" "requests" "cpu" "" (first $containers))) "25m" }}25m{{ else }}100m{{ end -}}
{{- end -}}

{{/*
Volume claim templates of a StatefulSet. They are immutable, so an upgrade renders those of the installed
one (none if it has none), whatever the values say.
dict "scope" . "set" name "claim" name "wanted" bool "size" "16Gi" "class" storageClassName
*/}}
{{- define "dapr.claims" -}}
{{- if hasKey .scope.Installed.claims .set -}}
{{- range index .scope.Installed.claims .set }}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata:
    {{- toYaml (omit .metadata "creationTimestamp") | nindent 4 }}
  spec:
    {{- toYaml .spec | nindent 4 }}
{{- end -}}
{{- else if .wanted }}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata:
    name: {{ .claim }}
  spec:
    accessModes: ["ReadWriteOnce"]
    resources:
      requests:
        storage: {{ .size }}
    {{- with .class }}
    storageClassName: {{ . }}
    {{- end }}
{{- end -}}
{{- end -}}
