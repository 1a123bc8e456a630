# Builds Ottla from this clone and starts it:
#   docker compose up          (with --build after the source has changed)
#
#                    on this computer         in containers of this file's network
#   Kafka clients    localhost:9092           ottla:9092
#   schema registry  http://localhost:8081    http://ottla:8081
#   web UI           http://localhost:9404
services:
  ottla:
    # The files in docker/ use this image, too.
    image: ottla
    pull_policy: never
    build:
      context: .
      # Taken from the environment, if they are set there.
      args:
        - OTTLA_PROFILE
        - PGO
        - OTTLA_BASE_IMAGE
        - CARGO_BUILD_JOBS
    # Only on loopback, because nothing asks for a password.
    ports:
      - "127.0.0.1:${OTTLA_PORT:-9092}:29092"
      - "127.0.0.1:${OTTLA_REGISTRY_PORT:-8081}:8081"
      - "127.0.0.1:${OTTLA_HTTP_PORT:-9404}:9404"
    environment:
      # A listener advertises one address, so the host has its own: PLAINTEXT.
      KAFKA_LISTENERS: PLAINTEXT://:29092,CONTAINERS://:9092,DOCKER://:19092,CONTROLLER://localhost:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:${OTTLA_PORT:-9092},CONTAINERS://ottla:9092,DOCKER://ottla:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTAINERS:PLAINTEXT,DOCKER:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: DOCKER
      # For overrides: the host's port may lead to 9092 or 29092, and CONTAINERS may be left out.
      OTTLA_ACCEPT_BOTH_PORTS: "true"
      # Records and committed offsets do not expire, unless you set a retention.
      KAFKA_OTTLA_UNLIMITED_RETENTION_ENABLE: "true"
      # Remove this if you publish a port beyond 127.0.0.1. It turns off the warning that other hosts can connect.
      OTTLA_PUBLISHED_ON_LOOPBACK: "true"
      KAFKA_OTTLA_SCHEMA_REGISTRY_LISTENER: ":8081"
      # As with `cargo run`. Whoever reaches the UI here can make the same changes as a Kafka client.
      KAFKA_OTTLA_HTTP_VIEW_WRITE_ENABLE: "true"
    volumes:
      - data:/var/lib/kafka/data

volumes:
  data:
