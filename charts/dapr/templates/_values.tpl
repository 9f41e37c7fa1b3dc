{{/*
Prepares the values for the templates. Every template starts with `include "dapr.prepare" .`. The first
call adds to the root context:

  .V          the values with defaults. Values below the key `dapr`, and keys with the same meaning, are merged
  .Installed  what is installed in the cluster, see `dapr.lookUp`
  .Scope      for each service: Values (its own and global), Installed, Release, Chart, Capabilities and
              Template, as in the templates of a subchart

Neither .Values nor the values of a parent chart are changed.
*/}}

{{- define "dapr.prepare" -}}
{{- if not (hasKey . "V") -}}
{{- $index := .Files.Get "files/values-index.json" | fromJson -}}
{{- $v := deepCopy (omit .Values "dapr") -}}
{{- /* Helm removes only those keys with `null` that the chart has by default. */ -}}
{{- include "dapr.overlay" (dict "into" $v "from" $v) -}}
{{- $without := ternary dict $index.without (empty $v.valuesVersion) -}}
{{- /* Every chart that has this key also has both fsGroups. So if reused values lack one, `null` has removed it. */ -}}
{{- if and (not $without) (hasKey (dig "dapr_scheduler" "securityContext" dict $v) "runAsNonRoot") -}}
{{- $without = dict "dapr_placement" (dict "fsGroup" "") "dapr_scheduler" (dict "securityContext" (dict "fsGroup" "")) -}}
{{- end -}}
{{- $missing := dict "into" $v "defaults" $index.defaults "known" $index.known "without" $without -}}
{{- include "dapr.fill" $missing -}}
{{- include "dapr.resolveOldTag" (dict "v" $v "default" $index.defaults.global.tag) -}}
{{- include "dapr.resolveFormerDefaults" (dict "v" $v "defaults" $index.defaults "version" (toString (default "" .Values.valuesVersion))) -}}
{{- with .Values.dapr -}}
{{- include "dapr.refuseConflict" (dict "nested" . "top" $v "defaults" $index.defaults "path" "") -}}
{{- include "dapr.overlay" (dict "into" $v "from" .) -}}
{{- include "dapr.fill" $missing -}}
{{- end -}}
{{- include "dapr.resolveTrustDomain" (dict "v" $v "default" $index.defaults.global.mtls.controlPlaneTrustDomain) -}}
{{- include "dapr.resolveReplicas" $v -}}
{{- if not .Values.valuesVersion }}{{ include "dapr.resolveOldDefaults" (dict "v" $v "defaults" $index.defaults) }}{{ end -}}
{{- include "dapr.resolvePlacement" (dict "namespace" .Release.Namespace "v" $v) -}}
{{- include "dapr.resolveScheduler" $v -}}
{{- include "dapr.resolveJobStreams" $v -}}
{{- include "dapr.resolveDnsSuffix" $v.global -}}
{{- include "dapr.resolveNamespaces" (dict "rbac" $v.global.rbac "own" .Release.Namespace) -}}
{{- include "dapr.resolveHardened" $v -}}
{{- include "dapr.resolveGuard" (dict "root" . "v" $v) -}}
{{- include "dapr.resolveSecretReader" (dict "release" .Release "reader" $v.dapr_rbac.secretReader) -}}
{{- /* Only a release has this file. Its digests are no values, because `--reuse-values` would keep them. */ -}}
{{- $own := $v.global.controlPlane -}}
{{- $_ := set $own "digests" (and $own.pinDigests (.Files.Get "files/digests.yaml" | fromYaml) | default dict) -}}
{{- $installed := dict -}}
{{- include "dapr.lookUp" (dict "root" . "v" $v "installed" $installed) -}}
{{- include "dapr.refuse" (dict "root" . "v" $v "installed" $installed) -}}
{{- /* The port on which the operator reaches the pods that place actors; 0 if there are none. */ -}}
{{- $port := ternary 0 50005 (empty (include "dapr.schedulerServesPlacement" $v)) -}}
{{- if include "dapr.placementEnabled" $v.global }}{{ $port = $v.dapr_placement.ports.apiPort }}{{ end -}}
{{- $_ := set $v.dapr_operator "placementPort" $port -}}
{{- $scopes := dict -}}
{{- range $name := list "dapr_rbac" "dapr_operator" "dapr_sentry" "dapr_sidecar_injector" "dapr_placement" "dapr_scheduler" "dapr_config" -}}
{{- $values := set (deepCopy (index $v $name)) "global" $v.global -}}
{{- $_ := set $scopes $name (dict "Values" $values "Installed" $installed "Release" $.Release "Chart" $.Chart "Capabilities" $.Capabilities "Template" $.Template) -}}
{{- end -}}
{{- $_ := set . "V" $v -}}
{{- $_ := set . "Installed" $installed -}}
{{- $_ := set . "Scope" $scopes -}}
{{- end -}}
{{- end -}}

{{/*
Adds missing keys to the values.

- With `--reuse-values` from another chart, missing keys are new in this one, and get their defaults.
- In values of any release of this chart, which have `valuesVersion`, `null` has removed the missing keys. They get
  the `default` of the schema, or their usual default if the schema has none. So a key that a later release adds must
  have no other `default` in the schema than its usual one.

Maps with arbitrary keys, such as labels, are only added as a whole, so a key that was removed from one stays
removed.
*/}}
{{- define "dapr.fill" -}}
{{- $into := .into -}}
{{- $known := .known -}}
{{- $without := .without -}}
{{- range $key, $default := .defaults -}}
{{- $below := index $known $key -}}
{{- if not (hasKey $into $key) -}}
{{- $value := ternary (index $without $key) $default (and (hasKey $without $key) (not (kindIs "map" $below))) -}}
{{- $_ := set $into $key (deepCopy (dict "v" $value)).v -}}
{{- else if and (kindIs "map" $default) (kindIs "map" $below) (kindIs "map" (index $into $key)) -}}
{{- include "dapr.fill" (dict "into" (index $into $key) "defaults" $default "known" $below "without" (default dict (index $without $key))) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* dict "into" map "from" map: merges `from` into `into`. `null` removes a key, as in Helm. */}}
{{- define "dapr.overlay" -}}
{{- $into := .into -}}
{{- range $key, $value := .from -}}
{{- if kindIs "invalid" $value -}}
{{- $_ := unset $into $key -}}
{{- else if and (kindIs "map" $value) (kindIs "map" (index $into $key)) -}}
{{- include "dapr.overlay" (dict "into" (index $into $key) "from" $value) -}}
{{- else -}}
{{- $_ := set $into $key $value -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Refuses different values of a key at the top level and below `dapr`. */}}
{{- define "dapr.refuseConflict" -}}
{{- $top := .top -}}
{{- $defaults := .defaults -}}
{{- $path := .path -}}
{{- range $key, $value := .nested -}}
{{- if and (hasKey $top $key) (not (kindIs "invalid" $value)) -}}
{{- $other := index $top $key -}}
{{- $default := index $defaults $key -}}
{{- if and (kindIs "map" $value) (kindIs "map" $other) -}}
{{- include "dapr.refuseConflict" (dict "nested" $value "top" $other "defaults" (ternary $default dict (kindIs "map" $default)) "path" (print $path $key ".")) -}}
{{- else if and (ne (toJson $other) (toJson $default)) (ne (toJson $other) (toJson $value)) -}}
{{- fail (printf "dapr.%s%s is %s but %s%s is %s: they mean the same, so set one of them" $path $key (toJson $value) $path $key (toJson $other)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Refuses different values of two keys with the same meaning, unless the second has its default.
dict "a" first key "av" its value "b" second key "bv" its value "default" of the second
*/}}
{{- define "dapr.refuseTwoSpellings" -}}
{{- $given := not (or (kindIs "invalid" .av) (kindIs "invalid" .bv) (eq (toString .bv) (toString .default))) -}}
{{- if and $given (ne (toString .av) (toString .bv)) -}}
{{- fail (printf "%s is %v but %s is %v: they mean the same, so set one of them" .a .av .b .bv) -}}
{{- end -}}
{{- end -}}

{{- define "dapr.resolveTrustDomain" -}}
{{- $mtls := .v.global.mtls -}}
{{- with .v.dapr_sentry.trustDomain -}}
{{- include "dapr.refuseTwoSpellings" (dict "a" "dapr_sentry.trustDomain" "av" . "b" "global.mtls.controlPlaneTrustDomain" "bv" $mtls.controlPlaneTrustDomain "default" $.default) -}}
{{- $_ := set $mtls "controlPlaneTrustDomain" . -}}
{{- end -}}
{{- if not $mtls.controlPlaneTrustDomain }}{{ $_ := set $mtls "controlPlaneTrustDomain" .default }}{{ end -}}
{{- end -}}

{{/* `replicas` applies with and without HA. Upstream's key `replicaCount` applies without HA only, as in upstream. */}}
{{- define "dapr.resolveReplicas" -}}
{{- $v := . -}}
{{- range $name := list "dapr_operator" "dapr_sentry" "dapr_sidecar_injector" -}}
{{- $values := index $v $name -}}
{{- include "dapr.refuseTwoSpellings" (dict "a" (print $name ".replicas") "av" $values.replicas "b" (print $name ".replicaCount") "bv" $values.replicaCount "default" 1) -}}
{{- if kindIs "invalid" $values.replicas -}}
{{- $_ := set $values "replicas" (ternary $v.global.ha.replicaCount $values.replicaCount (eq $v.global.ha.enabled true)) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Replaces defaults of upstream's older charts, which `--reuse-values` keeps. dict "v" values "defaults" of this chart

- `disseminateTimeout` was 2s until 1.16. A sidecar of 1.18 needs that time to finish its running turns.
- Until 1.17 a pod was ready after 3s at the earliest, and was restarted after 15s without an answer.
- Upstream's pods have no seccomp profile.
*/}}
{{- define "dapr.resolveOldDefaults" -}}
{{- $v := .v -}}
{{- if eq (toString $v.dapr_placement.disseminateTimeout) "2s" }}{{ $_ := set $v.dapr_placement "disseminateTimeout" "8s" }}{{ end -}}
{{- if not $v.global.seccompProfile }}{{ $_ := set $v.global "seccompProfile" $.defaults.global.seccompProfile }}{{ end -}}
{{- range $name := list "dapr_operator" "dapr_sentry" "dapr_sidecar_injector" "dapr_placement" "dapr_scheduler" -}}
{{- range $probe := list "livenessProbe" "readinessProbe" -}}
{{- $given := index $v $name $probe -}}
{{- if and (eq (int $given.periodSeconds) 3) (eq (int $given.failureThreshold) 5) -}}
{{- $_ := set (index $v $name) $probe (index $.defaults $name $probe) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Replaces the default tag of an earlier release of this chart, which `--reuse-values` keeps. dict "v" values "default" tag */}}
{{- define "dapr.resolveOldTag" -}}
{{- if eq (toString .v.global.tag) (toString .v.valuesVersion | splitList "+" | first) -}}
{{- $_ := set .v.global "tag" .default -}}
{{- end -}}
{{- end -}}

{{/*
Replaces the unsafe defaults of upstream's chart and of an earlier release of this one, which `--reuse-values` keeps as
if the user had set them, and lists them in `replacedDefaults`. dict "v" values "defaults" of this chart "version" the
`valuesVersion` of the values, which is empty for upstream's
*/}}
{{- define "dapr.resolveFormerDefaults" -}}
{{- $replaced := list -}}
{{- $all := dict "dapr_rbac.secretReader.enabled" true -}}
{{- if .version }}{{ $all = merge $all (dict "dapr_sidecar_injector.guard" "none" "dapr_scheduler.serveBacklog" true "global.actors.lease" false) }}{{ end -}}
{{- if not (contains "+defaults." .version) -}}
{{- range $path, $former := $all -}}
{{- $keys := splitList "." $path -}}
{{- $values := $.v -}}
{{- $defaults := $.defaults -}}
{{- range initial $keys }}{{ $values = index $values . }}{{ $defaults = index $defaults . }}{{ end -}}
{{- if deepEqual (index $values (last $keys)) $former -}}
{{- $_ := set $values (last $keys) (index $defaults (last $keys)) -}}
{{- $replaced = append $replaced (printf "%s=%v is ignored" $path $former) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $_ := set .v "replacedDefaults" $replaced -}}
{{- end -}}

{{/* Adds the dot that must separate the suffix from the name before it. */}}
{{- define "dapr.resolveDnsSuffix" -}}
{{- $suffix := toString .dnsSuffix -}}
{{- if and $suffix (not (hasPrefix "." $suffix)) -}}
{{- $_ := set . "dnsSuffix" (print "." $suffix) -}}
{{- end -}}
{{- end -}}

{{/*
Sets `namespaces` to all namespaces in which the services have rights, the release's first. With cluster-wide rights
the list is empty.
*/}}
{{- define "dapr.resolveNamespaces" -}}
{{- $others := without (default list .rbac.namespaces) .own | uniq -}}
{{- $_ := set .rbac "namespaced" (or (eq .rbac.namespaced true) (not (empty $others))) -}}
{{- $_ := set .rbac "namespaces" (ternary (prepend $others .own) list .rbac.namespaced) -}}
{{- end -}}

{{/* Sets the values that global.hardened implies. The templates of the roles also read it. */}}
{{- define "dapr.resolveHardened" -}}
{{- if .global.hardened -}}
{{- $_ := set .global.networkPolicy "enabled" true -}}
{{- $_ := set .dapr_rbac.secretReader "enabled" false -}}
{{- $_ := set .dapr_sidecar_injector "sidecarDropALLCapabilities" true -}}
{{- $_ := set .dapr_sidecar_injector "guard" "deny" -}}
{{- $profile := dict "dapr.io/sidecar-seccomp-profile-type" "RuntimeDefault" -}}
{{- $_ := set .dapr_sidecar_injector "annotationDefaults" (merge dict .dapr_sidecar_injector.annotationDefaults $profile) -}}
{{- end -}}
{{- end -}}

{{/*
Sets `seesEveryPod` if the injector gives each pod that asks for a sidecar either one or the reason why not, even if
another webhook has annotated that pod. Only then can the default guard tell that the injector was away; otherwise
`lacksGuard` is set. Upstream's injector gives no reason, and Kubernetes before 1.30 lacks the API.
dict "root" . "v" values
*/}}
{{- define "dapr.resolveGuard" -}}
{{- $injector := .v.dapr_sidecar_injector -}}
{{- $isOurs := not (include "dapr.mayBeUpstreams" (dict "global" .v.global "name" $injector.injectorImage.name)) -}}
{{- $_ := set $injector "seesEveryPod" (and $isOurs (semverCompare ">=1.30.0-0" .root.Capabilities.KubeVersion.Version)) -}}
{{- $_ := set $injector "lacksGuard" (and (eq $injector.guard "denyUnseen") (not $injector.seesEveryPod)) -}}
{{- if $injector.lacksGuard }}{{ $_ := set $injector "guard" "none" }}{{ end -}}
{{- end -}}

{{/*
Sets `enabled` to whether the Role for Secrets is rendered, which it never is beside the certificate authority.
`isKept` says that only an upgrade keeps it, `isWithheld` that the values ask for it in the release's namespace, and
`wasExposed` that an upgrade has found it there. dict "release" .Release "reader" its values
*/}}
{{- define "dapr.resolveSecretReader" -}}
{{- $reader := .reader -}}
{{- $own := .release.Namespace -}}
{{- $namespace := toString (default $own $reader.namespace) -}}
{{- $isUnset := kindIs "string" $reader.enabled -}}
{{- $isAsked := ternary (ne $namespace "default") (eq (toString $reader.enabled) "true") $isUnset -}}
{{- $isKept := and $isUnset (not $isAsked) (ne $namespace $own) (include "dapr.hasSecretReader" (list .release $namespace)) -}}
{{- $_ := set $reader "isKept" (not (empty $isKept)) -}}
{{- $_ := set $reader "isWithheld" (and $isAsked (eq $namespace $own)) -}}
{{- $_ := set $reader "wasExposed" (include "dapr.hasSecretReader" (list .release $own)) -}}
{{- $_ := set $reader "enabled" (or $reader.isKept (and $isAsked (ne $namespace $own))) -}}
{{- end -}}

{{/* Takes a list of .Release and a namespace. Returns "true" if an upgrade finds the release's binding for Secrets there. */}}
{{- define "dapr.hasSecretReader" -}}
{{- if (first .).IsUpgrade -}}
{{- $binding := lookup "rbac.authorization.k8s.io/v1" "RoleBinding" (last .) "dapr-secret-reader" -}}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $binding) (first .).Name }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/*
Sets `replicas`, `peers` (the number of Raft members), `ha` (whether the values ask for several replicas, which then
have claims) and `isKept` (whether only the installed number makes it one replica). With `scaleZero` there are no
replicas, but the members stay. dict "namespace" of the release "v" values

An upgrade keeps the number that runs, because more replicas form a new cluster, which waits for all its members.
*/}}
{{- define "dapr.resolvePlacement" -}}
{{- $values := .v.dapr_placement -}}
{{- $ha := or .v.global.ha.enabled $values.ha -}}
{{- $running := lookup "apps/v1" "StatefulSet" .namespace "dapr-placement-server" | dig "spec" "replicas" 0 | int -}}
{{- $peers := ternary 3 (default 3 $running) $ha -}}
{{- $_ := set $values "isKept" (and (eq $peers 1) (kindIs "invalid" $values.replicas) (not $values.scaleZero)) -}}
{{- if not (kindIs "invalid" $values.replicas) -}}
{{- $peers = int $values.replicas -}}
{{- $ha = or $ha (gt $peers 1) -}}
{{- if and $values.scaleZero (gt $peers 0) -}}
{{- fail (printf "dapr_placement.replicas is %d but dapr_placement.scaleZero is true: set one of them" $peers) -}}
{{- end -}}
{{- end -}}
{{- $_ := set $values "ha" $ha -}}
{{- $_ := set $values "peers" (max 1 $peers) -}}
{{- $_ := set $values "replicas" (ternary 0 $peers (eq $values.scaleZero true)) -}}
{{- end -}}

{{/* Sets `replicas` and `implementation`, if they are missing. */}}
{{- define "dapr.resolveScheduler" -}}
{{- $global := .global -}}
{{- with .dapr_scheduler -}}
{{- $isUnclear := and (not .implementation) (not (include "dapr.externalEtcd" .)) (include "dapr.mayBeUpstreams" (dict "global" $global "name" .image.name)) -}}
{{- if and $isUnclear $global.scheduler.placement.enabled -}}
{{- fail (printf "dapr_scheduler.image.name is %s, which may be upstream's scheduler, and that one needs other flags for global.scheduler.placement.enabled: set dapr_scheduler.implementation to upstream or rust" .image.name) -}}
{{- end -}}
{{- if kindIs "invalid" .replicas }}{{ $_ := set . "replicas" 3 }}{{ end -}}
{{- if not .implementation }}{{ $_ := set . "implementation" (ternary "rust" "upstream" (eq (include "dapr.externalEtcd" .) "")) }}{{ end -}}
{{- end -}}
{{- end -}}

{{/*
Sets the injector's `oneJobStreamSince`, the oldest daprd that gets one job stream for each replica of our scheduler.
1.16.5 has the flag for that. Before 1.19.3, daprd reopens a broken stream only when its running jobs have ended, so such
a sidecar keeps three streams if it would otherwise have only one in all.
*/}}
{{- define "dapr.resolveJobStreams" -}}
{{- $scheduler := .dapr_scheduler -}}
{{- if eq $scheduler.implementation "rust" -}}
{{- $usesOne := or $scheduler.oneReplicaPerSidecar (lt (int $scheduler.replicas) 2) -}}
{{- $_ := set .dapr_sidecar_injector "oneJobStreamSince" (ternary "1.19.3" "1.16.5" $usesOne) -}}
{{- end -}}
{{- end -}}

{{/* Returns "true" if the scheduler's values name an external etcd, which only upstream's can use, otherwise nothing. */}}
{{- define "dapr.externalEtcd" -}}
{{- if or (ne (toString .etcdEmbed) "true") .etcdClientEndpoints .etcdClientUsername .etcdClientPassword .etcdClientPasswordSecret.name }}true{{ end -}}
{{- end -}}

{{/*
Lists the paths of keys that the chart does not know, one per line. Keys that Helm adds are left out: condition and
tags of a parent chart, and `global`, which is copied into subcharts.
*/}}
{{- define "dapr.unknownKeys" -}}
{{- $known := .known -}}
{{- $path := .path -}}
{{- $helms := ternary (list "enabled" "tags") (list "global") (has $path (list "" "dapr.")) -}}
{{- range $key, $value := .values -}}
{{- if and (not (hasKey $known $key)) (not (has $key $helms)) }}
{{ print $path $key }}
{{- else if and (kindIs "map" $value) (kindIs "map" (index $known $key)) -}}
{{- include "dapr.unknownKeys" (dict "values" $value "known" (index $known $key) "path" (print $path $key ".")) -}}
{{- end -}}
{{- end -}}
{{- end -}}
