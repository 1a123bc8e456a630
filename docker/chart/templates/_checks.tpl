{{/* What the schema cannot check, or cannot explain. */}}
{{- define "ottla.checkValues" -}}
{{- $name := include "ottla.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
  {{- fail (printf "The name %s must begin with a letter, and have at most 52 of a-z, 0-9 and '-'. Set fullnameOverride." $name) }}
{{- end }}
{{- if eq (int .Values.replicas) 2 }}
  {{- fail "replicas must be 1, or at least 3: a quorum of two stops whenever one pod does." }}
{{- end }}

{{- $keys := keys (.Values.config | default dict) }}
{{- range .Values.extraEnv }}
  {{- if regexMatch "^(CHART_.*|POD_NAME|(KAFKA_(KRAFT_)?)?CLUSTER_ID)$" .name }}
    {{- fail (printf "The chart sets %s itself. Remove it from extraEnv." .name) }}
  {{- else if hasPrefix "KAFKA_" .name }}
    {{- $keys = append $keys (.name | trimPrefix "KAFKA_" | trimPrefix "CFG_" | lower | replace "_" ".") }}
  {{- end }}
{{- end }}
{{- $fixed := include "ottla.fixed" . | fromYaml }}
{{- $reserved := list "(node|broker).id" "process.roles" "(advertised.)?listeners" "(metadata.)?log.dir" "controller.quorum.bootstrap.servers"
    "zookeeper.connect" "listener.name.(internal|controller)..*" "listener.name.client.plain.sasl.jaas.config" }}
{{- range $keys }}
  {{- if or (hasKey $fixed .) (regexMatch (join "|" $reserved | printf "^(%s)$") .) }}
    {{- fail (printf "The chart manages %s. Remove it from config or extraEnv." .) }}
  {{- else if and (hasPrefix "listener.name.client.ssl." .) (not $.Values.sasl.existingSecret) }}
    {{- fail (printf "Clients could bypass %s on the listeners between nodes. Set it without listener.name.client." .) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Compares the values with what is installed. In `helm template`, lookup finds nothing; start.sh then protects the data. */}}
{{- define "ottla.checkInstalled" -}}
{{- $name := include "ottla.name" . }}
{{- $controllers := include "ottla.controllers" . }}
{{- range until 3 }}
  {{- $claim := printf "data-%s-%d" $name . }}
  {{- $before := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim | dig "metadata" "annotations" "ottla/controllers" $controllers }}
  {{- if ne $before $controllers }}
    {{- fail (printf "The volume %s belongs to a quorum of %s, and a quorum cannot change its size. Keep the earlier replicas, or install under another name." $claim $before) }}
  {{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and (ne $controllers "1") .spec.replicas }}
  {{- $protocol := include "ottla.protocol" $ }}
  {{- $before := dig "metadata" "annotations" "ottla/protocol" $protocol . }}
  {{- if ne $before $protocol }}
    {{- fail (printf "Nodes with %s cannot reach those with %s, so all must stop first. Uninstall, which keeps the volumes, and install again." $protocol $before) }}
  {{- end }}
  {{- if not $.Values.allowDisruption }}
    {{- if lt (int $.Values.replicas) (int .spec.replicas) }}
      {{- fail "This upgrade removes brokers. Move their partitions to the others first, and then set allowDisruption=true." }}
    {{- end }}
    {{- /* Kubernetes restarts pods from the last to the first, and does not look at those that are still to come. */}}
    {{- $unready := "" }}
    {{- range until (int .spec.replicas) }}
      {{- $pod := printf "%s-%d" $name . }}
      {{- $ready := false }}
      {{- range lookup "v1" "Pod" $.Release.Namespace $pod | dig "status" "conditions" list }}
        {{- $ready = or $ready (and (eq .type "Ready") (eq .status "True")) }}
      {{- end }}
      {{- if not $ready }}
        {{- $unready = $pod }}
      {{- else if $unready }}
        {{- fail (printf "%s is not ready, and an upgrade could stop %s as well. Wait for it, or set allowDisruption=true." $unready $pod) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
