{{- define "ottla.name" -}}
{{ .Values.fullnameOverride | default (contains "ottla" .Release.Name | ternary .Release.Name (print .Release.Name "-ottla")) }}
{{- end }}

{{/* The domain of the pods' names. */}}
{{- define "ottla.domain" -}}
{{ include "ottla.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "ottla.selector" -}}
app.kubernetes.io/name: ottla
app.kubernetes.io/instance: {{ include "ottla.name" . | quote }}
{{- end }}

{{- define "ottla.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "ottla.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* Empty for the namespace's default. */}}
{{- define "ottla.serviceAccount" -}}
{{ (.Values.serviceAccount).name | default ((.Values.serviceAccount).create | default false | ternary (include "ottla.name" .) "") }}
{{- end }}

{{/* Empty without a schema registry. */}}
{{- define "ottla.registryPort" -}}
{{ get (.Values.config | default dict) "ottla.schema.registry.listener" | toString | regexFind "[0-9]+$" }}
{{- end }}

{{- define "ottla.controllers" -}}
{{ min .Values.replicas 3 }}
{{- end }}

{{- define "ottla.protocol" -}}
{{ if .Values.sasl.existingSecret }}SASL_{{ end }}{{ if .Values.tls.existingSecret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* 16 bytes in Base64, whose last character has only two bits. Existing volumes depend on this formula. */}}
{{- define "ottla.clusterId" -}}
{{ .Values.clusterId | default (printf "%s/%s" .Release.Namespace (include "ottla.name" .) | sha256sum | printf "%.21sA") }}
{{- end }}
