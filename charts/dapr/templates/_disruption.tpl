{{/*
Refuses upgrades that would disconnect running applications or stop the control plane.
dict "root" . "v" values "installed" the result of `dapr.lookUp`
*/}}
{{- define "dapr.refuseDisruption" -}}
{{- include "dapr.refuseSecondInstallation" . -}}
{{- include "dapr.refuseForeignLeftover" . -}}
{{- include "dapr.refuseMissingImages" . -}}
{{- include "dapr.refuseDeletedCA" . -}}
{{- include "dapr.refuseForgottenCA" . -}}
{{- include "dapr.refuseHiddenSecrets" . -}}
{{- include "dapr.refuseLostNamespaces" . -}}
{{- include "dapr.refuseOtherIdentity" . -}}
{{- include "dapr.refuseLostJobs" . -}}
{{- include "dapr.refuseOtherCA" . -}}
{{- end -}}

{{- define "dapr.refuseSecondInstallation" -}}
{{- $owner := .installed.owner -}}
{{- if and $owner.name (or (ne $owner.name .root.Release.Name) (ne $owner.namespace .root.Release.Namespace)) -}}
{{- fail (printf "this is release %s in namespace %s, but release %s in namespace %s already runs Dapr's control plane, and a cluster can have only one: upgrade that release, or uninstall it first. To take over its objects, use --take-ownership and global.allowDisruptiveUpgrade=true" .root.Release.Name .root.Release.Namespace $owner.name $owner.namespace) -}}
{{- end -}}
{{- end -}}

{{/*
Images with the registry `localhost` cannot be pulled. If no node has them, the pods of a running
control plane would be replaced by pods that never start.
*/}}
{{- define "dapr.refuseMissingImages" -}}
{{- $local := include "dapr.localImages" . | splitList "\n" | compact -}}
{{- if and $local .installed.image (not (hasPrefix "localhost/" .installed.image)) -}}
{{- $held := list -}}
{{- range (lookup "v1" "Node" "" "").items }}{{ range .status.images }}{{ $held = concat $held (default list .names) }}{{ end }}{{ end -}}
{{- range $local -}}
{{- /* A node names a pinned image without its tag. */ -}}
{{- if not (has (regexReplaceAll ":[^:/]+@" . "@") $held) -}}
{{- fail (printf "the image %s cannot be pulled and is on no node, so the running control plane would be replaced by pods that never start. Push the images of this control plane to a registry and set global.controlPlane.registry to it (global.registry is that of daprd and of upstream's scheduler), or import them on every node and wait a minute until the nodes report them. global.allowDisruptiveUpgrade=true skips this check" .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* dict "root" . "v" values: the images of this control plane that have the registry `localhost`, one per line. */}}
{{- define "dapr.localImages" -}}
{{- $scope := dict "Values" (dict "global" .v.global) "Chart" .root.Chart -}}
{{- $ours := dict "operator" .v.dapr_operator.image "sentry" .v.dapr_sentry.image -}}
{{- if include "dapr.placementEnabled" .v.global }}{{ $_ := set $ours "placement" .v.dapr_placement.image }}{{ end -}}
{{- if .v.dapr_sidecar_injector.enabled }}{{ $_ := set $ours "injector" .v.dapr_sidecar_injector.injectorImage }}{{ end -}}
{{- if include "dapr.ownScheduler" .v }}{{ $_ := set $ours "scheduler" .v.dapr_scheduler.image }}{{ end -}}
{{- range $service, $image := $ours -}}
{{- $reference := include "dapr.controlPlaneImage" (dict "scope" $scope "name" $image.name "default" $service) -}}
{{- if hasPrefix "localhost/" $reference }}
{{ $reference }}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Helm deletes objects of the release that the chart no longer renders. */}}
{{- define "dapr.refuseDeletedCA" -}}
{{- $annotations := default dict .installed.bundle.annotations -}}
{{- if and .v.dapr_sentry.tls.external (eq (get $annotations "meta.helm.sh/release-name") .root.Release.Name) (ne (get $annotations "helm.sh/resource-policy") "keep") -}}
{{- fail (printf "dapr_sentry.tls.external is true, but Secret dapr-trust-bundle belongs to this release, so Helm would delete it with the certificate authority. To keep it, first run: kubectl annotate secret dapr-trust-bundle --namespace %s helm.sh/resource-policy=keep" .root.Release.Namespace) -}}
{{- end -}}
{{- end -}}

{{/*
Helm deletes `data` that was in the last release and is not in this one. This control plane's sentry restores it, but
upstream's does not.
*/}}
{{- define "dapr.refuseForgottenCA" -}}
{{- $tls := .v.dapr_sentry.tls -}}
{{- $isGiven := or $tls.external $tls.root.certPEM -}}
{{- $replacesUpstreams := and .root.Release.IsUpgrade .installed.anchors (eq .installed.sentry "upstream") -}}
{{- if and $replacesUpstreams (not $isGiven) (include "dapr.valuesHadCA" .installed.bundle) -}}
{{- fail (printf "the values of the installed release contain the certificate authority (`dapr upgrade` and `dapr mtls renew-certificate` put it there), but the new values do not. So Helm would delete it, and every running sidecar would refuse the control plane. Add dapr_sentry.tls as `helm get values %s --namespace %s` prints it. If it prints none, set global.allowDisruptiveUpgrade=true" .root.Release.Name .root.Release.Namespace) -}}
{{- end -}}
{{- end -}}

{{/*
Returns "true" if the installed release has the certificate authority in its values, otherwise nothing. Takes the
metadata of its Secret.

A client of Helm that wrote the authority manages `data`. `dapr upgrade` copies it from the Secret to the values, so it
changes only the labels, but does so after sentry has written `data`.
*/}}
{{- define "dapr.valuesHadCA" -}}
{{- $written := "" -}}
{{- range .managedFields -}}
{{- if and (hasKey (default dict .fieldsV1) "f:data") (gt (toString .time) $written) }}{{ $written = toString .time }}{{ end -}}
{{- end -}}
{{- range .managedFields -}}
{{- $isCLI := has .manager (list "dapr" "dapr.exe") -}}
{{- $hasData := and (hasKey (default dict .fieldsV1) "f:data") (or $isCLI (contains "helm" (toString .manager))) -}}
{{- if or $hasData (and $isCLI (gt (toString .time) $written)) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/*
Refuses only the upgrade that removes the right to read all Secrets. If later upgrades were checked as well,
anybody who may create a Component could block them.
*/}}
{{- define "dapr.refuseHiddenSecrets" -}}
{{- $readable := default list .v.dapr_operator.secretNamespaces -}}
{{- $rules := list -}}
{{- if or $readable .v.global.hardened -}}
{{- $rules = (lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" "dapr-operator-admin").rules -}}
{{- end -}}
{{- if contains `"secrets"` (toJson $rules) -}}
{{- $hidden := list -}}
{{- range $kind := list "Component" "Configuration" "HTTPEndpoint" "MCPServer" -}}
{{- if $.root.Capabilities.APIVersions.Has (print "dapr.io/v1alpha1/" $kind) -}}
{{- range (lookup "dapr.io/v1alpha1" $kind "" "").items -}}
{{- $isKubernetes := has (dig "auth" "secretStore" "" .) (list "" "kubernetes") -}}
{{- if and $isKubernetes (regexMatch `"secretKeyRef":\{[^}]*"name":"[^"]` (toJson .)) (not (has .metadata.namespace $readable)) -}}
{{- $hidden = append $hidden .metadata.namespace -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if $hidden -}}
{{- fail (printf "the operator would no longer read the Secrets to which Dapr resources in these namespaces refer: %s. Add them to dapr_operator.secretNamespaces, or set global.allowDisruptiveUpgrade=true" ($hidden | uniq | sortAlpha | join ", ")) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Refuses only the upgrade that removes the cluster-wide rights, for the same reason. */}}
{{- define "dapr.refuseLostNamespaces" -}}
{{- $served := .v.global.rbac.namespaces -}}
{{- $rules := list -}}
{{- if $served }}{{ $rules = (lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" "dapr-operator-admin").rules }}{{ end -}}
{{- if contains `"components"` (toJson $rules) -}}
{{- $lost := list -}}
{{- range $kind := list "Component" "Configuration" -}}
{{- if $.root.Capabilities.APIVersions.Has (print "dapr.io/v1alpha1/" $kind) -}}
{{- range (lookup "dapr.io/v1alpha1" $kind "" "").items }}{{ $lost = append $lost .metadata.namespace }}{{ end -}}
{{- end -}}
{{- end -}}
{{- range $served }}{{ $lost = without $lost . }}{{ end -}}
{{- if $lost -}}
{{- fail (printf "the operator would no longer serve applications in these namespaces, which have Components or Configurations: %s. Add them to global.rbac.namespaces, or set global.allowDisruptiveUpgrade=true" ($lost | uniq | sortAlpha | join ", ")) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "dapr.refuseOtherIdentity" -}}
{{- $mtls := .v.global.mtls -}}
{{- $used := .installed.mtls -}}
{{- if and (kindIs "bool" $used.enabled) (ne (toString $used.enabled) (toString $mtls.enabled)) -}}
{{- fail (printf "global.mtls.enabled is %v, but the installed control plane has %v: running sidecars and those that start later could not call each other. Set it to %v, or set global.allowDisruptiveUpgrade=true and restart all applications%s" $mtls.enabled $used.enabled $used.enabled (include "dapr.orStartAnew" .)) -}}
{{- end -}}
{{- if and $used.controlPlaneTrustDomain (ne $used.controlPlaneTrustDomain $mtls.controlPlaneTrustDomain) -}}
{{- fail (printf "global.mtls.controlPlaneTrustDomain (or dapr_sentry.trustDomain) is %s, but the installed control plane has %s: every running sidecar would refuse the control plane. Set it to %s, or set global.allowDisruptiveUpgrade=true and restart all applications%s" $mtls.controlPlaneTrustDomain $used.controlPlaneTrustDomain $used.controlPlaneTrustDomain (include "dapr.orStartAnew" .)) -}}
{{- end -}}
{{- end -}}

{{/* The last writes of upstream's scheduler may be on the volumes of only two of its three replicas. */}}
{{- define "dapr.refuseLostJobs" -}}
{{- $replicas := int .v.dapr_scheduler.replicas -}}
{{- if and (include "dapr.takesJobsOver" .) (ne $replicas 3) -}}
{{- fail (printf "dapr_scheduler.replicas is %d, but this upgrade replaces upstream's scheduler, whose jobs are on the volumes of 3 replicas, so some could be lost. Remove the value for this upgrade and set it in the next one, or set global.allowDisruptiveUpgrade=true" $replicas) -}}
{{- end -}}
{{- end -}}

{{- define "dapr.refuseOtherCA" -}}
{{- $given := .v.dapr_sentry.tls.root.certPEM -}}
{{- $used := .installed.anchors -}}
{{- if and $given $used (ne (include "dapr.rootKeys" $given) (include "dapr.rootKeys" $used)) -}}
{{- fail (printf "dapr_sentry.tls.root.certPEM has the certificate %s, but sidecars trust ca.crt of Secret dapr-trust-bundle, %s: they would refuse the control plane. (The fingerprints are SHA-256 of the first certificate.) Remove dapr_sentry.tls from the values to keep the current certificate authority, or set global.allowDisruptiveUpgrade=true and restart all applications%s" (include "dapr.fingerprint" $given) (include "dapr.fingerprint" $used) (include "dapr.orStartAnew" .)) -}}
{{- end -}}
{{- end -}}

{{/*
Takes a PEM. Returns the subject and the start of the key of each certificate, which stay when a root is renewed with its
key. Helm cannot parse certificates, so this searches their DER from the end of the validity to a key of Ed25519, ECDSA
or RSA. What it cannot read stands for itself.
*/}}
{{- define "dapr.rootKeys" -}}
{{- $keys := list -}}
{{- range regexFindAll "-----BEGIN CERTIFICATE-----[^-]+" . -1 -}}
{{- $body := trimPrefix "-----BEGIN CERTIFICATE-----" . | nospace -}}
{{- $found := b64dec $body | printf "%x" | regexFind "(3[0-9]){12}5a30(..)*?(2b6570032100.{64}|(2a8648ce3d0201|2a864886f70d010101).{128})" -}}
{{- $keys = append $keys (regexReplaceAll "^.{24}" $found "" | default $body) -}}
{{- end -}}
{{ uniq $keys | sortAlpha | join "," | default (nospace .) }}
{{- end -}}

{{/* Takes a PEM. The same text as from `openssl x509 -fingerprint -sha256`, without colons. */}}
{{- define "dapr.fingerprint" -}}
{{- $body := regexFind "-----BEGIN CERTIFICATE-----[^-]+" . | trimPrefix "-----BEGIN CERTIFICATE-----" | nospace -}}
{{ ternary (b64dec $body) . (ne $body "") | sha256sum | upper }}
{{- end -}}
