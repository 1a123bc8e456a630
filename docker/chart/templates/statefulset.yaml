{{- include "ottla.checkValues" . }}
{{- include "ottla.checkInstalled" . }}
{{- $name := include "ottla.name" . }}
{{- $settings := include "ottla.settings" . | trim }}
{{- $annotations := dict }}
{{- if .Values.metrics.scrape }}
{{- $scheme := contains "\nottla.http.ssl.enable=true" $settings | ternary "https" "http" }}
{{- $annotations = dict "prometheus.io/scrape" "true" "prometheus.io/port" "9404" "prometheus.io/scheme" $scheme }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  {{- include "ottla.metadata" . | nindent 2 }}
  annotations:
    ottla/protocol: {{ include "ottla.protocol" . }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-headless
  # No pod is ready until a majority of the controllers runs.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "ottla.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "ottla.selector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- mergeOverwrite $annotations (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      # A service named kafka would set KAFKA_PORT, which is a setting.
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- with include "ottla.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" "priorityClassName" }}
      {{- with $value }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- if not .Values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "ottla.selector" . | nindent 20 }}
      {{- end }}
      containers:
        - name: ottla
          image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # In commands and variables, Kubernetes expands $(NAME), and turns $$ into $.
          command:
            - bash
            - -c
            - |
              {{- .Files.Get "start.sh" | replace "$" "$$" | trim | nindent 14 }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: CLUSTER_ID
              value: {{ include "ottla.clusterId" . | quote }}
            - name: OTTLA_COMMAND_CONFIG
              value: /run/ottla/client.properties
            - name: CHART_DOMAIN
              value: {{ include "ottla.domain" . }}
            - name: CHART_CONTROLLERS
              value: {{ include "ottla.controllers" . | quote }}
            - name: CHART_PROTOCOL
              value: {{ include "ottla.protocol" . }}
            - name: CHART_NODE_USERS
              value: {{ join " " .Values.sasl.nodeUsers | quote }}
            - name: CHART_SETTINGS
              value: |
                {{- replace "$" "$$" $settings | nindent 16 }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: internal, containerPort: 9094}
            - {name: http, containerPort: 9404}
            - {name: empty, containerPort: 9405}
            {{- with include "ottla.registryPort" . }}
            - {name: registry, containerPort: {{ . }}}
            {{- end }}
          # A pod with an empty volume waits for the other controllers before it starts the node.
          startupProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A rolling update or a drain goes on only when this pod is in the ISR of all its partitions.
          readinessProbe:
            httpGet: {path: /in-sync, port: http}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: run, mountPath: /run/ottla}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /etc/ottla/tls, readOnly: true}
            {{- end }}
            {{- if .Values.sasl.existingSecret }}
            - {name: users, mountPath: /etc/ottla/users, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        # In memory, because the settings contain passwords.
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with .Values.sasl.existingSecret }}
        - name: users
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        annotations:
          # Kubernetes refuses any change of this template, and so of the quorum's size. The claims keep it after an uninstall.
          ottla/controllers: {{ include "ottla.controllers" . | quote }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
