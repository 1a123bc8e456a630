// Rows java-recipes of the check testcontainers: the recipes of docs/test/testcontainers.md that need no version in the tag, or no edit of a test.

import java.io.InputStream;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

public class ContainerRecipes {
    public static void main(String[] arguments) {
        // The check gives the image these two names, and sets the variable that replaces Confluent's.
        DockerImageName unversioned = DockerImageName.parse("ottla-unversioned");
        DockerImageName retagged = DockerImageName.parse("apache/kafka:ottla");
        DockerImageName replaced = DockerImageName.parse("confluentinc/cp-kafka:7.6.1");
        DockerImageName substitute = unversioned.asCompatibleSubstituteFor("confluentinc/cp-kafka");

        Operations.run("KafkaContainer", () -> apache(unversioned.asCompatibleSubstituteFor("apache/kafka")));
        Operations.run("ConfluentKafkaContainer", () -> confluent(substitute));
        Operations.run("containers.KafkaContainer", () -> Containers.deprecated(substitute, false));
        Operations.run("containers.KafkaContainer.withKraft", () -> Containers.deprecated(substitute, true));
        Operations.run("by-tag.KafkaContainer", () -> apache(retagged));
        Operations.run("by-variable.ConfluentKafkaContainer", () -> confluent(replaced));
        Operations.run("by-variable.containers.KafkaContainer", () -> Containers.deprecated(replaced, false));
        Operations.run("by-variable.containers.KafkaContainer.withKraft", () -> Containers.deprecated(replaced, true));
        Operations.run("schema-registry", () -> registry(unversioned.asCompatibleSubstituteFor("apache/kafka")));
        Runtime.getRuntime().halt(0);
    }

    static String apache(DockerImageName image) throws Exception {
        KafkaContainer container = new KafkaContainer(image);
        return Containers.exchange(container, container::getBootstrapServers);
    }

    static String registry(DockerImageName image) throws Exception {
        try (KafkaContainer kafka = new KafkaContainer(image)) {
            kafka.withEnv("KAFKA_OTTLA_SCHEMA_REGISTRY_LISTENER", ":8081").addExposedPort(8081);
            kafka.start();
            String registryUrl = "http://" + kafka.getHost() + ":" + kafka.getMappedPort(8081);
            try (InputStream response = URI.create(registryUrl + "/subjects").toURL().openStream()) {
                String subjects = new String(response.readAllBytes(), StandardCharsets.UTF_8);
                Operations.expect("subjects of a new registry", subjects, "[]");
                return subjects;
            }
        }
    }

    static String confluent(DockerImageName image) throws Exception {
        ConfluentKafkaContainer container = new ConfluentKafkaContainer(image);
        return Containers.exchange(container, container::getBootstrapServers);
    }
}
