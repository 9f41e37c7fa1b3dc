{{/* The text that Helm prints after an installation. It needs the time in .Now. */}}
{{- define "dapr.notes" }}
Dapr {{ .Chart.AppVersion }} is installed as release {{ .Release.Name }} in namespace {{ .Release.Namespace }}, with these images:
{{- include "dapr.imageNotes" . }}

To see its state:
  kubectl get pods --namespace {{ .Release.Namespace }}
  dapr status -k

Documentation: https://docs.dapr.io
{{- include "dapr.patchNotes" . }}
{{- include "dapr.valueWarnings" . }}
{{- include "dapr.sidecarNotes" . }}
{{- include "dapr.hookNotes" . }}
{{- include "dapr.secretReaderNotes" .V.dapr_rbac.secretReader }}
{{- with .V.replacedDefaults }}

The reused values have old defaults, in whose place the new defaults apply:
{{ join "\n" . | indent 4 }}
To keep one, upgrade with --reset-then-reuse-values, and --set it.
{{- end }}
{{- if and (include "dapr.placementEnabled" .V.global) .V.dapr_placement.isKept }}

Placement keeps its single replica, so all actors stop while the node of that replica is silent.
To get three, as a new installation has, upgrade again with --set dapr_placement.replicas=3.
{{- end }}
{{- if include "dapr.schedulerServesPlacement" .V }}

The scheduler places actors, also for sidecars before 1.19. Placement is not installed.
{{- end }}
{{- if include "dapr.localImages" (dict "root" . "v" .V) }}

> Warning: images with the registry localhost cannot be pulled, so they run only on nodes
> that have them. Push them to your registry, and set global.controlPlane.registry.
{{- end }}
{{- if and .V.global.scheduler.enabled (include "dapr.externalEtcd" .V.dapr_scheduler) }}

Upstream's scheduler is installed, because dapr_scheduler names an external etcd. The
scheduler of this control plane cannot use one.
{{- end }}
{{- if include "dapr.takesJobsOver" (dict "v" .V "installed" .Installed) }}

The new scheduler takes over the jobs of upstream's scheduler. To verify that:
  kubectl logs --namespace {{ .Release.Namespace }} --selector app=dapr-scheduler-server --tail=-1 | grep 'taken over'
{{- end }}
{{- include "dapr.storageNotes" . }}
{{- if and .Installed.hasAuthority (not .V.dapr_sentry.externalIssuer.trustAnchors) }}

> Warning: this upgrade removes dapr_sentry.externalIssuer. Sentry now replaces your root with
> one of its own, and all applications must restart. To undo that, restore the values.
{{- end }}
{{- end -}}

{{/* The images that are installed, as a YAML list: program, reference, and the value that names it. */}}
{{- define "dapr.images" -}}
{{- $injects := .V.dapr_sidecar_injector.enabled -}}
{{- range $image := list
  (list "operator" "dapr_operator" "image" "dapr.controlPlaneImage" true)
  (list "sentry" "dapr_sentry" "image" "dapr.controlPlaneImage" true)
  (list "placement" "dapr_placement" "image" "dapr.controlPlaneImage" (include "dapr.placementEnabled" .V.global))
  (list "injector" "dapr_sidecar_injector" "injectorImage" "dapr.controlPlaneImage" $injects)
  (list "scheduler" "dapr_scheduler" "image" "dapr.schedulerImage" .V.global.scheduler.enabled)
  (list "daprd" "dapr_sidecar_injector" "image" "dapr.runtimeImage" $injects) }}
{{- if index $image 4 }}
{{- $scope := index $.Scope (index $image 1) }}
{{- $name := (index $scope.Values (index $image 2)).name }}
- program: {{ index $image 0 }}
  reference: {{ include (index $image 3) (dict "scope" $scope "name" $name "default" (index $image 0)) | toJson }}
  key: {{ index $image 1 }}.{{ index $image 2 }}.name
  name: {{ toJson $name }}
{{- end }}
{{- end }}
{{- end -}}

{{/* One line for each image. If a value is a complete reference, its key follows. */}}
{{- define "dapr.imageNotes" -}}
{{- range include "dapr.images" . | fromYamlArray }}
  {{ printf "%-10s" .program }} {{ .reference }}{{ if contains "/" .name }} (from {{ .key }}){{ end }}
{{- end }}
{{- end -}}

{{- define "dapr.patchNotes" -}}
{{- $patches := .Files.Get "files/safe-sidecars.yaml" | fromYaml }}

On {{ $patches.date }}, the newest patches of daprd were {{ join ", " $patches.newest }}.
Later vulnerabilities are published at {{ $patches.advisories }}
{{- if .Now.After (mustToDate "2006-01-02" $patches.date | mustDateModify (print (mul 31 24) "h")) }}
That day is over a month ago, so newer patches are likely. To choose one, set
{{ include "dapr.sidecarKey" . }}, upgrade, and restart the applications.
{{- end }}
{{- end -}}

{{/* The value that chooses the version of the sidecar. */}}
{{- define "dapr.sidecarKey" -}}
{{ contains "/" .V.dapr_sidecar_injector.image.name | ternary "dapr_sidecar_injector.image.name" "global.tag" }}
{{- end -}}

{{- define "dapr.sidecarNotes" -}}
{{- range include "dapr.images" . | fromYamlArray }}
{{- $version := include "dapr.imageVersion" .reference }}
{{- if and (eq .program "daprd") $version }}
{{- $key := include "dapr.sidecarKey" $ }}
{{- $installed := include "dapr.imageVersion" (default "" $.Installed.sidecar) }}
{{- if not (semverCompare ">=1.16.0, <1.20.0" $version) }}

> Warning: {{ $key }} gives new pods the sidecar {{ $version }}, but this control plane
> supports only 1.16 to 1.19. Remove the value, or name one of these releases.
{{- end }}
{{- $fixes := ($.Files.Get "files/safe-sidecars.yaml" | fromYaml).securityFixes }}
{{- if semverCompare (printf "<1.%d.0" (semver (first $fixes)).Minor) $version }}

> Warning: {{ $key }} gives new pods the sidecar {{ $version }}, which probably has published vulnerabilities.
> No patch of {{ regexFind "^[0-9]+[.][0-9]+" $version }} is known to be safe. Move to {{ first $fixes }} or a later version.
{{- end }}
{{- range $fixes }}
{{- if semverCompare (printf ">=1.%d.0, <%s" (semver .).Minor .) $version }}

> Warning: {{ $key }} gives new pods the sidecar {{ $version }}, which has published vulnerabilities.
> Name {{ . }} or a later patch, and restart the applications.
{{- end }}
{{- end }}
{{- if and $installed (semverCompare (print "<" $installed) $version) }}

> Warning: {{ $key }} gives new pods the sidecar {{ $version }}, which is older than {{ $installed }},
> which they got until now. They lack its fixes, and ignore fields that it added.
{{- end }}
{{- if and (eq $key "global.tag") (ne (toString $.Values.global.tag) $.V.global.tag) (not (dig "global" "tag" "" (default dict $.Values.dapr))) $.Values.global.tag }}

global.tag was {{ $.Values.global.tag }}, the default of the chart whose values are reused, and is now {{ $version }}.
To keep the old sidecar, upgrade with --reset-then-reuse-values --set global.tag={{ $.Values.global.tag }}.
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "dapr.hookNotes" -}}
{{- $steps := include "dapr.upgradeSteps" . | fromJson }}
{{- if and .Release.IsInstall $steps.crds }}

> Warning: the cluster had CRDs that drop fields of this release, which can widen a grant.
> Apply your Dapr resources again, and run `kubectl dapr check`.
{{- end }}
{{- if and $steps (include "dapr.mayBeUpstreams" (dict "global" .V.global "name" .V.dapr_operator.image.name)) }}

> Warning: no hooks ran, because dapr_operator.image.name names an image
> that may lack the hooks. Apply the CRDs of this chart yourself.
{{- end }}
{{- end -}}

{{- define "dapr.secretReaderNotes" -}}
{{- if .wasExposed }}

> Warning: the release's namespace gets no Role secret-reader any more, because apps could read the
> key of the certificate authority with it. Replace the root, and retire the old one. For an app
> that is now refused a Secret, `kubectl dapr apps` prints a narrower Role.
{{- end }}
{{- if .isKept }}

The installed Role secret-reader stays. With it, the ServiceAccount default reads all Secrets of the
namespace default. If no app needs that, set dapr_rbac.secretReader.enabled=false. Otherwise set it
to true, because a new installation would lack the Role.
{{- end }}
{{- end -}}

{{- define "dapr.storageNotes" -}}
{{- if and .Release.IsInstall (eq (toString .V.dapr_scheduler.cluster.storageSize) "1Gi") }}

> Warning: 1Gi of storage for the scheduler may not be enough for production, and
> an upgrade cannot change it. For a new installation consider at least 16Gi:
>   --set dapr_scheduler.cluster.storageSize=16Gi
{{- end }}
{{- end -}}
