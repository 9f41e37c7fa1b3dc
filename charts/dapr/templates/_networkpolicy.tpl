{{/*
A NetworkPolicy that allows only these connections, metrics and DNS.
dict "scope" scope of the service "app" name "ingress" list "egress" list

Items of the lists are (dict "ports" (list 1 2) "peers" list). Without peers, any address is allowed. A pod without
`ingress` has no metrics.
*/}}
{{- define "dapr.networkPolicy" -}}
{{- $global := .scope.Values.global -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .app }}
  namespace: {{ .scope.Release.Namespace }}
  labels:
    app: {{ .app }}
    {{- include "dapr.labels" .scope | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      app: {{ .app }}
  policyTypes: ["Ingress", "Egress"]
  ingress:
  {{- range .ingress }}
  {{- include "dapr.networkFlow" (dict "flow" . "side" "from") | nindent 2 }}
  {{- end }}
  {{- if and .ingress $global.prometheus.enabled }}
  {{- $scrapers := default (list (dict "namespaceSelector" dict)) $global.networkPolicy.metricsFrom }}
  {{- include "dapr.networkFlow" (dict "flow" (dict "ports" (list $global.prometheus.port) "peers" $scrapers) "side" "from") | nindent 2 }}
  {{- end }}
  egress:
  # DNS of any address: the server may be a pod, a cache on the node, or outside of the cluster.
  - ports:
    {{- range $global.networkPolicy.dnsPorts }}
    - {protocol: UDP, port: {{ . }}}
    - {protocol: TCP, port: {{ . }}}
    {{- end }}
  {{- range .egress }}
  {{- include "dapr.networkFlow" (dict "flow" . "side" "to") | nindent 2 }}
  {{- end }}
  {{- with $global.networkPolicy.extraEgress }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}

{{- define "dapr.networkFlow" -}}
- ports:
  {{- range .flow.ports }}
  - {protocol: TCP, port: {{ . }}}
  {{- end }}
  {{- with .flow.peers }}
  {{ $.side }}:
    {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}

{{/*
Takes global.networkPolicy. Returns the connections to the API server as a JSON list. A NetworkPolicy cannot select it as
a pod, so the values have its addresses. With Cilium the list is empty, because dapr.ciliumPolicy allows them.
*/}}
{{- define "dapr.toAPIServer" -}}
{{- $peers := list -}}
{{- range .apiServerCIDRs }}{{ $peers = append $peers (dict "ipBlock" (dict "cidr" .)) }}{{ end -}}
{{ ternary list (list (dict "ports" .apiServerPorts "peers" $peers)) (eq .cilium true) | toJson }}
{{- end -}}

{{/*
dict "scope" . "name" name "apps" list: a CiliumNetworkPolicy that lets these pods connect to the API server. With "port",
it lets the API server call that port instead. Such a call has the identity of the node that it comes from.
*/}}
{{- define "dapr.ciliumPolicy" -}}
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata:
  name: {{ .name }}
  namespace: {{ .scope.Release.Namespace }}
  labels:
    {{- include "dapr.labels" .scope | nindent 4 }}
spec:
  endpointSelector:
    matchExpressions:
    - key: app
      operator: In
      values: {{ toJson .apps }}
  {{- if .port }}
  ingress:
  - fromEntities: [kube-apiserver, remote-node, host]
    toPorts:
    - ports: [{protocol: TCP, port: {{ quote .port }}}]
  {{- else }}
  egress:
  - toEntities: [kube-apiserver]
  {{- end }}
{{- end -}}
