# Three nodes of Ottla for development, each broker and controller: docker/build, then
#   docker compose -f docker/cluster.yaml up -d
# Clients on this machine connect to localhost:9092, 9093 or 9094, those in containers of the same network to node1:19092.
# Kill a node and see what your application does: docker compose -f docker/cluster.yaml kill node1
x-environment: &environment
  CLUSTER_ID: fCYAJvx1TWuVrKGk3Hqxcg
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@node1:9093,2@node2:9093,3@node3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: PLAINTEXT://:9092,DOCKER://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,DOCKER:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: DOCKER
  # A record is acknowledged when two of its three replicas have it (with acks=all, the default).
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 2
  KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: 2

services:
  node1:
    image: ottla
    ports: ["127.0.0.1:9092:9092"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092,DOCKER://node1:19092
    volumes: ["data1:/var/lib/kafka/data"]
  node2:
    image: ottla
    ports: ["127.0.0.1:9093:9092"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9093,DOCKER://node2:19092
    volumes: ["data2:/var/lib/kafka/data"]
  node3:
    image: ottla
    ports: ["127.0.0.1:9094:9092"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9094,DOCKER://node3:19092
    volumes: ["data3:/var/lib/kafka/data"]

volumes:
  data1:
  data2:
  data3:
