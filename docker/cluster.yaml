# Three nodes of Ottla for development, each broker and controller. Run `docker compose build` or docker/build, then
#   docker compose -f docker/cluster.yaml up -d
# Clients on this machine connect to localhost:9092, 9093 or 9094, those in containers of the same network to node1:9092.
# Each broker has the web UI: http://localhost:9404, 9405 or 9406.
# Kill a node and see what your application does: docker compose -f docker/cluster.yaml kill node1
x-environment: &environment
  CLUSTER_ID: fCYAJvx1TWuVrKGk3Hqxcg
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@node1:9093,2@node2:9093,3@node3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  # A listener advertises one address, so the host has its own: PLAINTEXT.
  KAFKA_LISTENERS: PLAINTEXT://:29092,CONTAINERS://:9092,DOCKER://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTAINERS:PLAINTEXT,DOCKER:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: DOCKER
  # For overrides: the host's port may lead to 9092 or 29092, and CONTAINERS may be left out.
  OTTLA_ACCEPT_BOTH_PORTS: "true"
  # Records and committed offsets do not expire, unless you set a retention.
  KAFKA_OTTLA_UNLIMITED_RETENTION_ENABLE: "true"
  # Remove this if you publish a port beyond 127.0.0.1. It turns off the warning that other hosts can connect.
  OTTLA_PUBLISHED_ON_LOOPBACK: "true"
  # A record is acknowledged when two of its three replicas have it (with acks=all, the default).
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 2
  KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: 2
  # Whoever reaches the UI here can make the same changes as a Kafka client.
  KAFKA_OTTLA_HTTP_VIEW_WRITE_ENABLE: "true"

services:
  node1:
    image: ottla
    ports: ["127.0.0.1:${OTTLA_PORT_1:-9092}:29092", "127.0.0.1:${OTTLA_HTTP_PORT_1:-9404}:9404"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:${OTTLA_PORT_1:-9092},CONTAINERS://node1:9092,DOCKER://node1:19092
    volumes: ["data1:/var/lib/kafka/data"]
  node2:
    image: ottla
    ports: ["127.0.0.1:${OTTLA_PORT_2:-9093}:29092", "127.0.0.1:${OTTLA_HTTP_PORT_2:-9405}:9404"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:${OTTLA_PORT_2:-9093},CONTAINERS://node2:9092,DOCKER://node2:19092
    volumes: ["data2:/var/lib/kafka/data"]
  node3:
    image: ottla
    ports: ["127.0.0.1:${OTTLA_PORT_3:-9094}:29092", "127.0.0.1:${OTTLA_HTTP_PORT_3:-9406}:9404"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:${OTTLA_PORT_3:-9094},CONTAINERS://node3:9092,DOCKER://node3:19092
    volumes: ["data3:/var/lib/kafka/data"]

volumes:
  data1:
  data2:
  data3:
