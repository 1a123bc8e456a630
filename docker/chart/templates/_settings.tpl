{{/* Settings that `config` can change. */}}
{{- define "ottla.defaults" -}}
{{- $replicas := include "ottla.controllers" . }}
default.replication.factor: {{ $replicas }}
offsets.topic.replication.factor: {{ $replicas }}
transaction.state.log.replication.factor: {{ $replicas }}
share.coordinator.state.topic.replication.factor: {{ $replicas }}
min.insync.replicas: {{ min $replicas 2 }}
transaction.state.log.min.isr: {{ min $replicas 2 }}
share.coordinator.state.topic.min.isr: {{ min $replicas 2 }}
{{- if .Values.tls.existingSecret }}
ottla.http.ssl.enable: true
{{- end }}
{{- if .Values.sasl.existingSecret }}
sasl.enabled.mechanisms: PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
{{- end }}
{{- end }}

{{/* Settings that it cannot change. */}}
{{- define "ottla.fixed" -}}
{{- $protocol := include "ottla.protocol" . }}
{{- $voters := list }}
{{- range until (include "ottla.controllers" . | int) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . (include "ottla.name" $) . (include "ottla.domain" $)) }}
{{- end }}
controller.quorum.voters: {{ join "," $voters }}
controller.listener.names: CONTROLLER
inter.broker.listener.name: INTERNAL
listener.security.protocol.map: CLIENT:{{ $protocol }},INTERNAL:{{ $protocol }},CONTROLLER:{{ $protocol }}
# Not the root of the volume, which can have a lost+found.
log.dirs: /var/lib/kafka/data/log
ottla.http.listener: ":9404"
{{- if .Values.tls.existingSecret }}
ssl.keystore.type: PEM
ssl.keystore.location: /etc/ottla/tls/tls.crt
ottla.ssl.key.location: /etc/ottla/tls/tls.key
ssl.truststore.type: PEM
ssl.truststore.location: /etc/ottla/tls/ca.crt
{{- end }}
{{- if .Values.sasl.existingSecret }}
listener.name.internal.sasl.enabled.mechanisms: PLAIN
listener.name.controller.sasl.enabled.mechanisms: PLAIN
sasl.mechanism.inter.broker.protocol: PLAIN
sasl.mechanism.controller.protocol: PLAIN
super.users: User:{{ concat .Values.sasl.nodeUsers .Values.sasl.superUsers | join ";User:" }}
{{- end }}
{{- end }}

{{/* The settings of all nodes, as a properties file. That format understands the escapes of JSON. */}}
{{- define "ottla.settings" -}}
{{- $settings := merge (include "ottla.fixed" . | fromYaml) (include "ottla.defaults" . | fromYaml) }}
{{- range $key, $value := .Values.config }}
{{- $_ := set $settings $key $value }}
{{- end }}
{{- range $key, $value := $settings }}
{{ $key }}={{ toRawJson $value | trimPrefix "\"" | trimSuffix "\"" }}
{{- end }}
{{- end }}
