# Ottla for development. Run `docker compose build` or docker/build, then
#   docker compose -f docker/compose.yaml up -d
# Clients on this machine connect to localhost:9092, those in containers of the same network to ottla:9092.
services:
  ottla:
    image: ottla
    ports:
      - "127.0.0.1:${OTTLA_PORT:-9092}:29092"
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
    volumes:
      - data:/var/lib/kafka/data

volumes:
  data:
