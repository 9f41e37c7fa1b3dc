{{/* Selectors of the namespaces and pods for which the API server calls the injector. */}}
{{- define "dapr.injectorSelectors" -}}
{{- with .Values.namespaceSelector }}
namespaceSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.objectSelector }}
objectSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* CEL: whether the pod asks for a sidecar and has none. */}}
{{- define "dapr.lacksSidecar" -}}
object.metadata.?annotations[?'dapr.io/enabled'].orValue('').lowerAscii() == 'true' && !(object.spec.?containers.orValue([]) + object.spec.?initContainers.orValue([])).exists(it, it.name == 'daprd')
{{- end -}}

{{/* CEL: whether the injector has seen the pod, and has decided to give it no sidecar. */}}
{{- define "dapr.wasSkipped" -}}
object.metadata.?annotations[?'sidecar-injector.dapr.io/skipped'].hasValue()
{{- end -}}
