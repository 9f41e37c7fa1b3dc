{{/*
What the hooks of this installation or upgrade have to do, as JSON. It is empty if the cluster cannot be read.
  crds       paths of the CRDs to apply
  placement  `replace` or `remove`, as for `operator upgrade --placement`; `keep` if only its Service must be restored
  scheduler  true if this control plane's scheduler replaces upstream's
*/}}
{{- define "dapr.upgradeSteps" -}}
{{- $steps := dict -}}
{{- if .V.global.upgradeHooks }}{{ with include "dapr.outdatedCRDs" . | fromJsonArray }}{{ $_ := set $steps "crds" . }}{{ end }}{{ end -}}
{{- if and .Release.IsUpgrade .V.global.upgradeHooks .Installed.image -}}
{{- $scheduler := default dict (get .Installed.sets "dapr-scheduler-server") -}}
{{- $placesActors := contains "--placement-enabled=true" (dig "spec" "template" dict $scheduler | toJson) -}}
{{- $placement := get .Installed.sets "dapr-placement-server" -}}
{{- $wasUpstreams := eq .Installed.scheduler "upstream" -}}
{{- if and .V.global.scheduler.enabled (or (include "dapr.isHeld" $scheduler) (and $wasUpstreams (include "dapr.ownScheduler" .V))) -}}
{{- $_ := set $steps "scheduler" true -}}
{{- end -}}
{{- if include "dapr.schedulerServesPlacement" .V -}}
{{- if $placement }}{{ $_ := set $steps "placement" "remove" }}{{ end -}}
{{- else if include "dapr.placementEnabled" .V.global -}}
{{- if or (and $placement (include "dapr.cannotRoll" (dict "set" $placement "scope" .Scope.dapr_placement))) (and (not $placement) $placesActors) -}}
{{- $_ := set $steps "placement" "replace" -}}
{{- end -}}
{{- end -}}
{{- $isDiverted := dig "metadata" "annotations" "dapr.io/diverted" "" (lookup "v1" "Service" .Release.Namespace "dapr-placement-server") -}}
{{- if and (not $steps.placement) $isDiverted }}{{ $_ := set $steps "placement" "keep" }}{{ end -}}
{{- end -}}
{{ toJson $steps }}
{{- end -}}

{{/*
The paths of the CRDs to apply, as a JSON list. An upgrade applies those that are missing or differ. An installation
applies only those that lack a field, because the API server drops such a field, which can widen a grant. It leaves the
others to Helm and its flag `--skip-crds`.
*/}}
{{- define "dapr.outdatedCRDs" -}}
{{- $paths := list -}}
{{- range $path, $_ := .Files.Glob "crds/*.yaml" -}}
{{- $name := $.Files.Get $path | regexFind "[a-z]+[.]dapr[.]io" -}}
{{- $installed := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $name | dig "spec" "versions" list -}}
{{- $isUpgrade := and $.Release.IsUpgrade $.Installed.image -}}
{{- if or $installed $isUpgrade -}}
{{- $wanted := ($.Files.Get $path | fromYaml).spec.versions -}}
{{- if and (ne (toJson $wanted) (toJson $installed)) (or $isUpgrade (include "dapr.lacksVersionOrField" (list $installed $wanted))) -}}
{{- $paths = append $paths $path -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{ toJson $paths }}
{{- end -}}

{{/* Takes a list of two `spec.versions` of a CRD. Returns a text if the first lacks a version or a field of the second. */}}
{{- define "dapr.lacksVersionOrField" -}}
{{- $schemas := dict -}}
{{- range first . }}{{ $_ := set $schemas .name .schema.openAPIV3Schema }}{{ end -}}
{{- range last . }}{{ include "dapr.lacksField" (list (get $schemas .name) .schema.openAPIV3Schema) }}{{ end -}}
{{- end -}}

{{/* Takes a list of two OpenAPI schemas. Returns a text if the first is missing, or would drop a field of the second. */}}
{{- define "dapr.lacksField" -}}
{{- $has := first . -}}
{{- if not $has -}}
true
{{- else if not (get $has "x-kubernetes-preserve-unknown-fields") -}}
{{- range $name, $schema := (last .).properties }}{{ include "dapr.lacksField" (list (dig "properties" $name "" $has) $schema) }}{{ end -}}
{{- range $key, $schema := pick (last .) "items" "additionalProperties" }}{{ include "dapr.lacksField" (list (get $has $key) $schema) }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* Takes a StatefulSet. Returns "true" if an earlier upgrade has ended between its hooks, otherwise nothing. */}}
{{- define "dapr.isHeld" -}}
{{- if dig "metadata" "annotations" "dapr.io/update-strategy" "" . }}true{{ end -}}
{{- end -}}

{{/*
dict "set" the installed StatefulSet of placement "scope" .: returns "true" if actors would wait long in a rolling
update, otherwise nothing. That is so for a single replica, and for upstream's replicas.
*/}}
{{- define "dapr.cannotRoll" -}}
{{- $pod := .set.spec.template -}}
{{- $image := include "dapr.controlPlaneImage" (dict "scope" .scope "name" .scope.Values.image.name "default" "placement") -}}
{{- $isOurs := dig "metadata" "labels" "dapr.io/implementation" "" $pod -}}
{{- $changes := ne $image (first $pod.spec.containers).image -}}
{{- if or (include "dapr.isHeld" .set) (and $changes (or (not $isOurs) (eq (int .set.spec.replicas) 1))) }}true{{ end -}}
{{- end -}}

{{/* dict "object" YAML "events" list "weight" number "stays" bool: the object as a hook. Helm deletes it unless it stays. */}}
{{- define "dapr.hook" -}}
{{- $object := fromYaml .object -}}
{{- $_ := set $object.metadata "annotations" (dict
  "helm.sh/hook" (join "," .events)
  "helm.sh/hook-weight" (toString .weight)
  "helm.sh/hook-delete-policy" (ternary "before-hook-creation,hook-succeeded" "before-hook-creation" (not .stays))) -}}
{{ toYaml $object }}
{{- end -}}

{{/* dict "scope" . "steps" the result of dapr.upgradeSteps "command" "prepare"|"finish" */}}
{{- define "dapr.upgradeJob" -}}
{{- $steps := .steps -}}
{{- $command := .command -}}
{{- $hasCRDs := and $steps.crds (eq $command "prepare") -}}
{{- with .scope -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: dapr-upgrade-{{ $command }}
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-upgrade
    {{- include "dapr.labels" . | nindent 4 }}
spec:
  backoffLimit: 2
  # A pod that starts only after Helm has given up would disturb a later change.
  activeDeadlineSeconds: 900
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "dapr.podLabels" (dict "scope" . "app" "dapr-upgrade") | nindent 8 }}
        # The proxy of a service mesh would keep the Job from ending.
        sidecar.istio.io/inject: "false"
      annotations:
        linkerd.io/inject: disabled
    spec:
      restartPolicy: Never
      serviceAccountName: dapr-upgrade{{ if eq $command "finish" }}-finish{{ end }}
      {{- include "dapr.tokenMount" . | nindent 6 }}
      enableServiceLinks: false
      containers:
      - name: dapr-upgrade
        image: {{ include "dapr.controlPlaneImage" (dict "scope" . "name" .Values.image.name "default" "operator") | quote }}
        imagePullPolicy: {{ .Values.global.imagePullPolicy }}
        {{- include "dapr.securityContext" (dict "scope" . "runAs" (dict "runAsNonRoot" .Values.runAsNonRoot)) | nindent 8 }}
        {{- include "dapr.resources" (dict "own" .Values.resources "cpu" "25m" "memory" "32Mi") | nindent 8 }}
        {{- if eq $command "finish" }}
        env:
        - name: DAPRCP_UPGRADE_JOB_UID
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['batch.kubernetes.io/controller-uid']"}}
        {{- end }}
        command: ["/operator"]
        args:
        - "upgrade"
        - {{ $command | quote }}
        - "--namespace={{ .Release.Namespace }}"
        - "--placement={{ default "keep" $steps.placement }}"
        {{- if $steps.scheduler }}
        - "--scheduler"
        {{- end }}
        {{- if $hasCRDs }}
        - "--crds=/crds"
        volumeMounts:
        - {name: crds, mountPath: /crds, readOnly: true}
      volumes:
      - name: crds
        configMap: {name: dapr-upgrade}
      {{- end }}
      {{- include "dapr.affinity" (dict "scope" .) | nindent 6 }}
      {{- $scheduling := include "dapr.scheduling" . | fromYaml }}
      {{- if and (eq $command "prepare") (include "dapr.addsCriticalClass" .) }}{{ $_ := unset $scheduling "priorityClassName" }}{{ end }}
      {{- with $scheduling }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
{{- end -}}
{{- end -}}

{{/*
Returns "true" if this upgrade introduces a critical priority class, otherwise nothing. GKE admits a pod of such a class
only with the chart's ResourceQuota, which Helm creates after the first hook.
*/}}
{{- define "dapr.addsCriticalClass" -}}
{{- $class := toString .Values.global.priorityClassName -}}
{{- $running := dig "spec" "template" "spec" "priorityClassName" "" (lookup "apps/v1" "Deployment" .Release.Namespace "dapr-operator") -}}
{{- if and (hasPrefix "system-" $class) (ne $class $running) }}true{{ end -}}
{{- end -}}

{{/* dict "root" . "steps" the result of dapr.upgradeSteps: rights of the hooks to replace the pods of the StatefulSets. */}}
{{- define "dapr.upgradeRules" -}}
{{- $root := .root -}}
rules:
- apiGroups: ["apps"]
  resources: ["statefulsets"]
  verbs: ["get", "patch", "delete"]
  resourceNames: ["dapr-placement-server", "dapr-scheduler-server"]
- apiGroups: ["apps"]
  resources: ["deployments"]
  verbs: ["get"]
  resourceNames: ["dapr-sentry"]
- apiGroups: [""]
  resources: ["pods"]
  verbs: ["list"]
- apiGroups: [""]
  resources: ["pods"]
  verbs: ["delete"]
  resourceNames:
  {{- range $name := list "dapr-placement-server" "dapr-scheduler-server" }}
  {{- $installed := dig $name "spec" "replicas" 0 $root.Installed.sets }}
  {{- range until (max $installed $root.V.dapr_placement.replicas $root.V.dapr_scheduler.replicas | int) }}
  - {{ $name }}-{{ . }}
  {{- end }}
  {{- end }}
- apiGroups: [""]
  resources: ["services"]
  verbs: ["get", "patch"]
  resourceNames: ["dapr-placement-server", "dapr-placement-server-api"]
- apiGroups: ["discovery.k8s.io"]
  resources: ["endpointslices"]
  verbs: ["create", "patch", "delete"]
  resourceNames: ["dapr-placement-server-upgrade"]
{{- /*
OpenShift demands this right for an endpoint with the address of a Service. Helm's user can grant only the rights that
they have, so it is left out wherever the hooks do not need it.
*/}}
{{- if and (has .steps.placement (list "replace" "remove")) ($root.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
- apiGroups: ["discovery.k8s.io"]
  resources: ["endpointslices/restricted"]
  verbs: ["create"]
  resourceNames: ["dapr-placement-server-upgrade"]
{{- end }}
{{- end -}}

{{/* Further rules, with which the second hook makes its Job the owner of its rights. Some API servers ask for `delete`. */}}
{{- define "dapr.handOverRules" -}}
- apiGroups: [""]
  resources: ["serviceaccounts"]
  verbs: ["patch", "delete"]
  resourceNames: ["dapr-upgrade-finish"]
- apiGroups: ["rbac.authorization.k8s.io"]
  resources: ["roles", "rolebindings"]
  verbs: ["patch", "delete"]
  resourceNames: ["dapr-upgrade-finish"]
{{- end -}}
