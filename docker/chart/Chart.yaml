apiVersion: v2
name: ottla
description: A message broker that speaks the Kafka protocol, as one node or a replicated cluster
type: application
version: 0.1.0
appVersion: 0.1.0
# For minReadySeconds in a StatefulSet.
kubeVersion: ">=1.25.0-0"
