# Three controllers and three brokers of Ottla, as in large clusters. Run `docker compose build` or docker/build, then
#   docker compose -f docker/cluster-separate.yaml up -d
# Clients on this machine connect to localhost:9092, 9093 or 9094, those in containers of the same network to broker1:9092.
# Each broker has the web UI: http://localhost:9404, 9405 or 9406.
x-quorum: &quorum
  CLUSTER_ID: fCYAJvx1TWuVrKGk3Hqxcg
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@controller1:9093,2@controller2:9093,3@controller3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTAINERS:PLAINTEXT,DOCKER:PLAINTEXT,CONTROLLER:PLAINTEXT
  # Remove this if you publish a port beyond 127.0.0.1. It turns off the warning that other hosts can connect.
  OTTLA_PUBLISHED_ON_LOOPBACK: "true"
  # A record is acknowledged when two of its three replicas have it (with acks=all, the default).
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
x-controller: &controller
  <<: *quorum
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LISTENERS: CONTROLLER://:9093
x-broker: &broker
  <<: *quorum
  KAFKA_PROCESS_ROLES: broker
  # A listener advertises one address, so the host has its own: PLAINTEXT.
  KAFKA_LISTENERS: PLAINTEXT://:29092,CONTAINERS://:9092,DOCKER://:19092
  KAFKA_INTER_BROKER_LISTENER_NAME: DOCKER
  # For overrides: the host's port may lead to 9092 or 29092, and CONTAINERS may be left out.
  OTTLA_ACCEPT_BOTH_PORTS: "true"
  # Records and committed offsets do not expire, unless you set a retention.
  KAFKA_OTTLA_UNLIMITED_RETENTION_ENABLE: "true"
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 2
  KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: 2
  # Whoever reaches the UI here can make the same changes as a Kafka client.
  KAFKA_OTTLA_HTTP_VIEW_WRITE_ENABLE: "true"

services:
  controller1:
    image: ottla
    environment: {<<: *controller, KAFKA_NODE_ID: 1, KAFKA_ADVERTISED_LISTENERS: "CONTROLLER://controller1:9093"}
    volumes: ["controller1:/var/lib/kafka/data"]
  controller2:
    image: ottla
    environment: {<<: *controller, KAFKA_NODE_ID: 2, KAFKA_ADVERTISED_LISTENERS: "CONTROLLER://controller2:9093"}
    volumes: ["controller2:/var/lib/kafka/data"]
  controller3:
    image: ottla
    environment: {<<: *controller, KAFKA_NODE_ID: 3, KAFKA_ADVERTISED_LISTENERS: "CONTROLLER://controller3:9093"}
    volumes: ["controller3:/var/lib/kafka/data"]
  broker1:
    image: ottla
    ports: ["127.0.0.1:${OTTLA_PORT_1:-9092}:29092", "127.0.0.1:${OTTLA_HTTP_PORT_1:-9404}:9404"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 11
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:${OTTLA_PORT_1:-9092},CONTAINERS://broker1:9092,DOCKER://broker1:19092
    volumes: ["broker1:/var/lib/kafka/data"]
  broker2:
    image: ottla
    ports: ["127.0.0.1:${OTTLA_PORT_2:-9093}:29092", "127.0.0.1:${OTTLA_HTTP_PORT_2:-9405}:9404"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 12
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:${OTTLA_PORT_2:-9093},CONTAINERS://broker2:9092,DOCKER://broker2:19092
    volumes: ["broker2:/var/lib/kafka/data"]
  broker3:
    image: ottla
    ports: ["127.0.0.1:${OTTLA_PORT_3:-9094}:29092", "127.0.0.1:${OTTLA_HTTP_PORT_3:-9406}:9404"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 13
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:${OTTLA_PORT_3:-9094},CONTAINERS://broker3:9092,DOCKER://broker3:19092
    volumes: ["broker3:/var/lib/kafka/data"]

volumes:
  controller1:
  controller2:
  controller3:
  broker1:
  broker2:
  broker3:
