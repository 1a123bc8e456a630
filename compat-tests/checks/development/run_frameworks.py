"""Applications whose files name the team's cluster, and the variables of docs/reference/test-libraries.md that lead them away from it."""

from typing import NamedTuple


class Application(NamedTuple):
    jars: list[str]
    # It writes a record. All its clients connect.
    source: str
    # Each gets the address of the team's cluster.
    keys: list[str]
    variables: list[str]
    properties: str = ""


SPRING_MAIN = """
@org.springframework.boot.autoconfigure.EnableAutoConfiguration
public class Main {
    public static void main(String[] arguments) throws Exception {
        try (var context = org.springframework.boot.SpringApplication.run(Main.class)) {
            %s
        }
    }
}
"""
BOOT = SPRING_MAIN % """
    context.getBean(org.springframework.kafka.core.KafkaTemplate.class).send("orders", "book").get();
    context.getBean(org.springframework.kafka.core.KafkaAdmin.class).clusterId();
    context.getBean(org.springframework.kafka.core.ConsumerFactory.class).createConsumer().listTopics();
    var streams = context.getBean(org.springframework.boot.kafka.autoconfigure.KafkaProperties.class).buildStreamsProperties();
    org.apache.kafka.clients.admin.Admin.create(streams).listTopics().names().get();
"""
STREAM = SPRING_MAIN % 'context.getBean(org.springframework.cloud.stream.function.StreamBridge.class).send("orders", "book");'
MICRONAUT = """
public class Main {
    public static void main(String[] arguments) throws Exception {
        try (var context = io.micronaut.context.ApplicationContext.builder().deduceEnvironment(false).start()) {
            var text = io.micronaut.core.type.Argument.STRING;
            var producer = context.getBean(io.micronaut.configuration.kafka.ProducerRegistry.class).getProducer("orders", text, text);
            producer.send(new org.apache.kafka.clients.producer.ProducerRecord<>("orders", "book")).get();
        }
    }
}
"""
BOOT_JARS = ["org.springframework.boot:spring-boot-kafka:4.2.1", "org.springframework.boot:spring-boot-autoconfigure:4.2.1"]
STREAM_JARS = ["org.springframework.cloud:spring-cloud-stream-binder-kafka:5.1.1", "org.slf4j:slf4j-api:2.0.20"]
# This micronaut-kafka is built for Micronaut 4.
MICRONAUT_JARS = ["io.micronaut.kafka:micronaut-kafka:5.9.0",
                  *(f"io.micronaut:micronaut-{part}:4.10.15" for part in ("messaging", "json-core", "jackson-databind", "inject", "context"))]
APPLICATIONS = [
    Application(BOOT_JARS, BOOT, [f"spring.kafka.{client}.bootstrap-servers" for client in ("producer", "consumer", "streams")],
                [f"SPRING_KAFKA_{client}_BOOTSTRAP_SERVERS" for client in ("PRODUCER", "CONSUMER", "STREAMS")]),
    Application(STREAM_JARS, STREAM, ["spring.cloud.stream.kafka.binder.brokers"], ["SPRING_CLOUD_STREAM_KAFKA_BINDER_BROKERS"]),
    Application(STREAM_JARS, STREAM, ["spring.cloud.stream.binders.main.environment.spring.cloud.stream.kafka.binder.brokers"],
                ["SPRING_CLOUD_STREAM_BINDERS_MAIN_ENVIRONMENT_SPRING_CLOUD_STREAM_KAFKA_BINDER_BROKERS"], "spring.cloud.stream.binders.main.type=kafka"),
    Application(MICRONAUT_JARS, MICRONAUT, ["kafka.bootstrap.servers"], []),
    Application(MICRONAUT_JARS, MICRONAUT, [], ["BROKERS"], "kafka.producers.orders.bootstrap.servers=${BROKERS:`localhost:9092`}"),
]

# Spring Boot 3.2 has another parser of placeholders than 3.4 and later.
BOOT_VERSIONS = {
    # Its own Kafka client cannot log in on Java 25, because it calls Subject.getSubject.
    "3.2": ["org.springframework.boot:spring-boot-autoconfigure:3.2.12", "org.springframework.kafka:spring-kafka:3.1.10",
            "org.apache.kafka:kafka-clients:3.9.2"],
    "3.5": ["org.springframework.boot:spring-boot-autoconfigure:3.5.16", "org.springframework.kafka:spring-kafka:3.3.16"],
    "4.2": BOOT_JARS,
}
YAML_JAR = "org.yaml:snakeyaml:2.7"
# Starts an application for each file of settings, and connects each kind of client.
SECURED_MAIN = """
import java.util.*;
import org.apache.kafka.clients.admin.Admin;
import org.springframework.kafka.core.*;

@org.springframework.boot.autoconfigure.EnableAutoConfiguration
public class Main {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            String servers = file.contains("plain") ? "--spring.kafka.bootstrap-servers=" + System.getenv("PLAIN_LISTENER") : "--unused";
            try (var context = org.springframework.boot.SpringApplication.run(Main.class, "--spring.config.location=" + file, servers)) {
                Object kafka = context.getBean(context.getBeanNamesForType(Class.forName(%s))[0]);
                var build = Arrays.stream(kafka.getClass().getMethods()).filter(method -> method.getName().equals("buildStreamsProperties"))
                        .max(Comparator.comparing(method -> method.getParameterCount())).get();
                var bundles = context.getBean(org.springframework.boot.ssl.SslBundles.class);
                var clients = new ArrayList<Map>(List.of(context.getBean(ProducerFactory.class).getConfigurationProperties(),
                        context.getBean(ConsumerFactory.class).getConfigurationProperties(), context.getBean(KafkaAdmin.class).getConfigurationProperties()));
                // Only a running Kafka Streams gets a bundle.
                if (!file.contains("bundle")) {
                    clients.add((Map<String, Object>) build.invoke(kafka, Arrays.copyOf(new Object[] {bundles}, build.getParameterCount())));
                }
                for (var client : clients) {
                    var settings = new Properties();
                    settings.putAll(client);
                    if (file.contains("in-code")) {
                        settings.load(new java.io.FileInputStream(System.getenv("OTTLA_SASL_SSL_JAVA_FILE")));
                    }
                    try (var admin = Admin.create(settings)) {
                        admin.listTopics(new org.apache.kafka.clients.admin.ListTopicsOptions().timeoutMs(20_000)).names().get();
                    }
                }
                var producer = clients.get(0);
                if (producer.get("basic.auth.user.info") instanceof String login) {
                    var registry = new java.net.URL(producer.get("schema.registry.url") + "/subjects").openConnection();
                    registry.setRequestProperty("Authorization", "Basic " + Base64.getEncoder().encodeToString(login.getBytes()));
                    registry.getInputStream().close();
                }
                System.out.println("connected " + file + " " + producer.get("sasl.mechanism") + " " + producer.get("basic.auth.credentials.source"));
            } catch (Exception error) {
                Throwable cause = error;
                while (cause.getCause() != null) {
                    cause = cause.getCause();
                }
                System.out.println("failed " + file + " " + cause);
            }
        }
    }
}
"""
CLIENTS = ("producer", "consumer", "admin", "streams")


def settings(*lines: str, of: tuple[str, ...] = ("",)) -> str:
    """Properties below `spring.kafka`, or below each of these clients."""
    return "".join(f"spring.kafka.{client}{'.' if client else ''}{line}\n" for client in of for line in lines)


SASL_SSL = settings("security.protocol=SASL_SSL")
TEAM_LOGIN = 'sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="team" password="other";'
IMPORT = "spring.config.import=file:java.properties\n"
OWN_LOGIN = IMPORT + SASL_SSL + settings("properties.sasl.mechanism=PLAIN", "properties.sasl.jaas.config=${sasl.jaas.config}")
# Applications with the settings of their team's cluster, by the name of their file.
OF_THE_TEAM = {
    "only-protocol.properties": SASL_SSL,
    "jks.properties": SASL_SSL + settings("ssl.trust-store-location=classpath:team.jks", "ssl.trust-store-password=changeit",
                                          "properties.sasl.mechanism=SCRAM-SHA-512", f"properties.{TEAM_LOGIN}"),
    "pkcs12.properties": settings("properties.security.protocol=SASL_SSL", "properties.ssl.truststore.location=/absent/team.p12",
                                  "properties.ssl.truststore.password=changeit", "properties.ssl.truststore.type=PKCS12",
                                  "properties.sasl.mechanism=SCRAM-SHA-256", f"properties.{TEAM_LOGIN}"),
    "pem.properties": SASL_SSL + settings("ssl.trust-store-location=file:/absent/team.pem", "ssl.trust-store-type=PEM"),
    "each-client.properties": settings("security.protocol=SASL_SSL", "ssl.trust-store-location=classpath:absent.jks", "ssl.trust-store-password=changeit",
                                       "properties.sasl.mechanism=SCRAM-SHA-512", f"properties.{TEAM_LOGIN}", of=CLIENTS),
    "brackets.yml": """
spring.kafka:
  ssl: {trustStoreLocation: "file:/absent/team.jks", trustStorePassword: changeit, trustStoreType: JKS}
  properties: {"[security.protocol]": SASL_SSL, "[sasl.mechanism]": SCRAM-SHA-512, "[sasl.jaas.config]": "${ABSENT}"}
""",
}
# Applications that need no variable of Spring besides the address.
BY_THEMSELVES = {
    "ca-file.properties": OWN_LOGIN + settings("ssl.trust-store-type=PEM", "ssl.trust-store-location=file:ca.pem"),
    "ca-variable.properties": OWN_LOGIN + settings("properties.ssl.truststore.type=PEM", "properties.ssl.truststore.location=${OTTLA_SASL_SSL_CA_FILE}"),
    "certificates.properties": OWN_LOGIN + settings("ssl.trust-store-type=PEM", "ssl.trust-store-certificates=${ssl.truststore.certificates}"),
    "camel-case.properties": OWN_LOGIN + settings("ssl.trustStoreType=PEM", "ssl.trustStoreCertificates=${ssl.truststore.certificates}"),
    "kafkas-keys.properties": OWN_LOGIN + settings("properties.ssl.truststore.type=PEM",
                                                   "properties.ssl.truststore.certificates=${ssl.truststore.certificates}"),
    "own-brackets.properties": OWN_LOGIN + settings("properties[ssl.truststore.type]=PEM",
                                                    "properties[ssl.truststore.certificates]=${ssl.truststore.certificates}", of=CLIENTS),
    "bundle.properties": OWN_LOGIN + settings("ssl.bundle=kafka") + "spring.ssl.bundle.pem.kafka.truststore.certificate=file:ca.pem",
    "in-code.properties": "",
    "plain.properties": "",
}
