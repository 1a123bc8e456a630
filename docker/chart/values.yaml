# The manual is docs/operate/kubernetes.md.

# For the `condition` of a parent chart. This chart ignores it.
enabled: true

# 1 for a single node; 3 or more for a cluster, whose first three pods are also its controllers. Neither can become the other.
replicas: 3

# The chart cannot run the image of docker/build --small.
image:
  repository: ottla
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Kafka's settings, such as `log.retention.hours: 24`.
config: {}
# Variables of the container, in the format of Kubernetes.
extraEnv: []
# Volumes of the pods, and their mounts in the container, in the same format.
extraVolumes: []
extraVolumeMounts: []

# The service for a client's first connection, the web UI and the schema registry.
service:
  type: ClusterIP
  annotations: {}

serviceAccount:
  # Creates one with the release's name, unless `name` has another.
  create: false
  name: ""
  annotations: {}

# The volume of each pod. Kubernetes refuses to change these in an upgrade.
persistence:
  size: 10Gi
  # Empty for the default class.
  storageClass: ""

tls:
  # A secret with tls.crt, tls.key and ca.crt. Turns on TLS for all listeners.
  existingSecret: ""

sasl:
  # A secret whose keys are users, and whose values are their passwords. Turns on logins for all listeners, and ACLs.
  existingSecret: ""
  # Users who need no ACL.
  superUsers: [admin]
  # Nodes log in as the first of these users, and accept all of them.
  nodeUsers: [ottla-node]

metrics:
  # Adds the annotations prometheus.io/* to the pods.
  scrape: true

resources:
  requests:
    cpu: 100m
    memory: 256Mi

# The pause between two pods of a rolling restart. A new pod has a new address, and DNS may cache the old one for 30 s.
minReadySeconds: 30
terminationGracePeriodSeconds: 60
# Allows an upgrade that removes brokers, or that begins while a pod is not ready.
allowDisruption: false

podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
nodeSelector: {}
tolerations: []
# If empty, the pods prefer different machines.
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""

# The name of all objects. By default RELEASE-ottla, or RELEASE if that contains "ottla".
fullnameOverride: ""
clusterDomain: cluster.local
# By default derived from the namespace and the name, so that a new installation fits the old volumes.
clusterId: ""
