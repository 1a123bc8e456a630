"""Applications whose files name the team's cluster, and the variables of docs/run.md that lead them away from it."""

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
BOOT_JARS = ["org.springframework.boot:spring-boot-kafka:4.0.7", "org.springframework.boot:spring-boot-autoconfigure:4.0.7"]
STREAM_JARS = ["org.springframework.cloud:spring-cloud-stream-binder-kafka:4.3.0", "org.slf4j:slf4j-api:2.0.17"]
MICRONAUT_JARS = ["io.micronaut.kafka:micronaut-kafka:5.9.0",
                  *(f"io.micronaut:micronaut-{part}:4.9.9" for part in ("messaging", "json-core", "jackson-databind", "inject", "context"))]
APPLICATIONS = [
    Application(BOOT_JARS, BOOT, [f"spring.kafka.{client}.bootstrap-servers" for client in ("producer", "consumer", "streams")],
                [f"SPRING_KAFKA_{client}_BOOTSTRAP_SERVERS" for client in ("PRODUCER", "CONSUMER", "STREAMS")]),
    Application(STREAM_JARS, STREAM, ["spring.cloud.stream.kafka.binder.brokers"], ["SPRING_CLOUD_STREAM_KAFKA_BINDER_BROKERS"]),
    Application(STREAM_JARS, STREAM, ["spring.cloud.stream.binders.main.environment.spring.cloud.stream.kafka.binder.brokers"],
                ["SPRING_CLOUD_STREAM_BINDERS_MAIN_ENVIRONMENT_SPRING_CLOUD_STREAM_KAFKA_BINDER_BROKERS"], "spring.cloud.stream.binders.main.type=kafka"),
    Application(MICRONAUT_JARS, MICRONAUT, ["kafka.bootstrap.servers"], []),
    Application(MICRONAUT_JARS, MICRONAUT, [], ["BROKERS"], "kafka.producers.orders.bootstrap.servers=${BROKERS:`localhost:9092`}"),
]
