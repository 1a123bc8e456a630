# One node with TLS, SCRAM users and ACLs. docker/secured creates its keys and passwords, and starts it.
# Clients on this machine connect to localhost:9092, those in containers of the same network to ottla:9092.
services:
  ottla:
    image: ottla
    ports:
      - "127.0.0.1:${OTTLA_PORT:-9092}:29092"
      - "127.0.0.1:${OTTLA_HTTP_PORT:-9404}:9404"
    environment:
      # A listener advertises one address, so the host has its own: HOST.
      KAFKA_LISTENERS: HOST://:29092,CONTAINERS://:9092,DOCKER://:19092,CONTROLLER://localhost:9093
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:${OTTLA_PORT:-9092},CONTAINERS://ottla:9092,DOCKER://ottla:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:SASL_SSL,CONTAINERS:SASL_SSL,DOCKER:SASL_SSL,CONTROLLER:SASL_SSL
      KAFKA_INTER_BROKER_LISTENER_NAME: DOCKER
      # For overrides: the host's port may lead to 9092 or 29092, and CONTAINERS may be left out.
      OTTLA_ACCEPT_BOTH_PORTS: "true"
      # Records and committed offsets do not expire, unless you set a retention.
      KAFKA_OTTLA_UNLIMITED_RETENTION_ENABLE: "true"

      KAFKA_SSL_KEYSTORE_TYPE: PEM
      KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/node.pem
      KAFKA_SSL_TRUSTSTORE_TYPE: PEM
      KAFKA_SSL_TRUSTSTORE_LOCATION: /etc/kafka/secrets/ca.pem
      KAFKA_OTTLA_HTTP_SSL_ENABLE: "true"

      # SCRAM users are in the metadata, so the way to the controller uses PLAIN.
      KAFKA_SASL_ENABLED_MECHANISMS: SCRAM-SHA-512
      KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: SCRAM-SHA-512
      KAFKA_LISTENER_NAME_CONTROLLER_SASL_ENABLED_MECHANISMS: PLAIN
      KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
      KAFKA_OPTS: -Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf

      KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
      KAFKA_SUPER_USERS: User:node;User:admin
    command:
      - bash
      - -ec
      - |
        for name in node admin alice; do
          users+=(--add-scram "SCRAM-SHA-512=[name=$$name,password=$$(< /etc/kafka/secrets/$$name.password)]")
        done
        ottla storage format --standalone --ignore-formatted --cluster-id "$$CLUSTER_ID" "$${users[@]}"
        exec ottla
    volumes:
      - ${OTTLA_SECRETS:-./secrets}/files:/etc/kafka/secrets:ro
      - data:/var/lib/kafka/data

volumes:
  data:
