# One node with tiered storage on an S3 server, for development. Run `docker compose build` or docker/build, then
#   docker compose -f docker/tiered.yaml up -d
#   docker compose -f docker/tiered.yaml exec ottla kafka-topics --bootstrap-server ottla:9092 \
#     --create --topic events --config remote.storage.enable=true --config local.retention.ms=10000
# Records of that topic leave the node's disk within a minute, and are then read from the bucket.
# Clients on this machine connect to localhost:9092, those in containers of the same network to ottla:9092.
services:
  ottla:
    image: ottla
    depends_on: [s3]
    ports:
      - "127.0.0.1:${OTTLA_PORT:-9092}:29092"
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

      KAFKA_OTTLA_REMOTE_STORAGE_URL: s3://segments
      KAFKA_RSM_CONFIG_STORAGE_S3_ENDPOINT_URL: http://s3:9000
      KAFKA_RSM_CONFIG_STORAGE_S3_PATH_STYLE_ACCESS_ENABLED: "true"
      KAFKA_RSM_CONFIG_STORAGE_S3_REGION: us-east-1
      KAFKA_RSM_CONFIG_STORAGE_AWS_ACCESS_KEY_ID: &key example-key
      KAFKA_RSM_CONFIG_STORAGE_AWS_SECRET_ACCESS_KEY: &secret ${S3_SECRET:-example-secret}

      # Shorter than the defaults, so that the effect shows soon.
      KAFKA_REMOTE_LOG_MANAGER_TASK_INTERVAL_MS: 5000
      KAFKA_LOG_RETENTION_CHECK_INTERVAL_MS: 5000
      KAFKA_LOG_SEGMENT_DELETE_DELAY_MS: 5000
    volumes:
      - data:/var/lib/kafka/data

  s3:
    image: ${MINIO_IMAGE:-quay.io/minio/minio:RELEASE.2025-01-20T14-49-07Z}
    # The directory is the bucket.
    entrypoint: [sh, -c, mkdir -p /data/segments && exec minio server /data]
    environment:
      MINIO_ROOT_USER: *key
      MINIO_ROOT_PASSWORD: *secret
      MINIO_UPDATE: "off"
      MINIO_BROWSER: "off"
    volumes:
      - objects:/data

volumes:
  data:
  objects:
