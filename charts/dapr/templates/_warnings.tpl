{{/* The warnings of the notes that do not depend on what is installed, so that each rendering has the same. */}}
{{- define "dapr.valueWarnings" -}}
{{- $index := .Files.Get "files/values-index.json" | fromJson }}
{{- $unknown := include "dapr.unknownKeys" (dict "values" (omit .Values "dapr") "known" $index.known "path" "") }}
{{- /* `--reuse-values` keeps this default of the release 1.19.3, although the user never set it. */}}
{{- if not (contains "+defaults." (toString .Values.valuesVersion)) }}
{{- $unknown = replace "\ndapr_scheduler.raiseFormat" "" $unknown }}
{{- end }}
{{- with .Values.dapr }}
{{- $unknown = print $unknown (include "dapr.unknownKeys" (dict "values" . "known" $index.known "path" "dapr.")) }}
{{- end }}
{{- if $unknown }}

> Warning: this chart does not know these values, so they have no effect:
{{ trim $unknown | indent 4 }}
{{- end }}
{{- include "dapr.pinnedImageNotes" . }}
{{- if and .V.global.scheduler.placement.enabled (not (include "dapr.schedulerServesPlacement" .V)) }}

> Warning: upstream's scheduler places actors, and placement is not installed. Sidecars
> before 1.19 have no actors and no workflows.
{{- end }}
{{- if .V.dapr_sentry.tls.issuer.keyPEM }}

> Warning: Helm stores dapr_sentry.tls, including the key of the certificate authority, in the
> Secrets of its releases. To avoid that, write the Secret dapr-trust-bundle yourself, and
> set dapr_sentry.tls.external.
{{- end }}
{{- if .V.dapr_rbac.secretReader.isWithheld }}

> Warning: the release's namespace gets no Role secret-reader, because apps could read the key of
> the certificate authority with it. Give each app a narrower Role, and remove dapr_rbac.secretReader.
{{- end }}
{{- if and .V.dapr_sidecar_injector.enabled .V.dapr_sidecar_injector.lacksGuard }}

> Warning: pods start without their sidecar while the injector is away, because the default guard
> needs Kubernetes 1.30 and an injector's image in global.controlPlane.registry.
{{- end }}
{{- if .V.global.allowDisruptiveUpgrade }}

> Warning: global.allowDisruptiveUpgrade is set, so the next upgrade may cut running
> sidecars off from the control plane. Remove it from the values now.
{{- end }}
{{- if .V.dapr_sentry.externalIssuer.allowOutage }}

> Warning: dapr_sentry.externalIssuer.allowOutage is set, so a move to another root may cut
> running sidecars off. Remove it from the values when the new issuer signs.
{{- end }}
{{- if eq .V.global.daprControlPlaneOs "windows" }}

> Warning: global.daprControlPlaneOs is windows, but this control plane has no
> images for Windows.
{{- end }}
{{- $ours := list "dapr_operator" "dapr_sentry" "dapr_sidecar_injector" "dapr_placement" }}
{{- if include "dapr.ownScheduler" .V }}{{ $ours = append $ours "dapr_scheduler" }}{{ end }}
{{- range $name := $ours }}
{{- if (index $.V $name).debug.enabled }}

> Warning: {{ $name }}.debug.enabled runs the debugger /dlv, which the images of this
> chart do not contain. Set an image that contains it.
{{- end }}
{{- end }}
{{- if eq (mod (int .V.dapr_placement.peers) 2) 0 }}

> Warning: dapr_placement.replicas is {{ .V.dapr_placement.peers }}. An even number tolerates
> no more failures than the odd number below it.
{{- end }}
{{- include "dapr.ciliumNotes" . }}
{{- end -}}

{{- define "dapr.pinnedImageNotes" -}}
{{- $keys := list }}
{{- range include "dapr.images" . | fromYamlArray }}
{{- $isChosen := or (eq .program "daprd") (and (eq .program "scheduler") (not (include "dapr.ownScheduler" $.V))) }}
{{- if and (not $isChosen) (include "dapr.mayBeUpstreams" (dict "global" $.V.global "name" .name)) }}{{ $keys = append $keys .key }}{{ end }}
{{- end }}
{{- if $keys }}

> Warning: these values name images outside of global.controlPlane.registry. If these are
> upstream's, its services run, and the added values have no effect on them. Remove the
> values, or set global.controlPlane.registry if the images are of this control plane:
{{ join "\n" $keys | indent 4 }}
{{- end }}
{{- end -}}

{{- define "dapr.ciliumNotes" -}}
{{- $policy := .V.global.networkPolicy }}
{{- if and $policy.enabled (or $policy.cilium (.Capabilities.APIVersions.Has "cilium.io/v2/CiliumNetworkPolicy")) }}
{{- if and $policy.apiServerCIDRs (not $policy.cilium) }}

> Warning: by default Cilium matches no node by its address, so apiServerCIDRs may cut the
> services off from the API server. Set global.networkPolicy.cilium instead.
{{- end }}
{{- if and (contains "ipBlock" (toJson $policy.webhookFrom)) (not $policy.ciliumWebhooks) }}

> Warning: by default Cilium matches no node by its address, so with webhookFrom the API server
> may not reach the injector. Set global.networkPolicy.ciliumWebhooks too.
{{- end }}
{{- end }}
{{- end -}}
