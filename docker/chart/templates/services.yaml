apiVersion: v1
kind: Service
metadata:
  name: {{ include "ottla.name" . | quote }}
  {{- include "ottla.metadata" . | nindent 2 }}
  {{- with (.Values.service).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ (.Values.service).type | default "ClusterIP" }}
  # One partition without a leader makes all its brokers unready, though they serve all others.
  publishNotReadyAddresses: true
  selector:
    {{- include "ottla.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: http, port: 9404, targetPort: http}
    {{- with include "ottla.registryPort" . }}
    - {name: registry, port: {{ . }}, targetPort: registry}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ottla.name" . }}-headless
  {{- include "ottla.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "ottla.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: controller, port: 9093, targetPort: controller}
    - {name: internal, port: 9094, targetPort: internal}
