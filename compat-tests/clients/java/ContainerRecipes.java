// Rows java-recipes of the check testcontainers: the recipes of docs/testcontainers.md that need no version in the tag, or no edit of a test.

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
        Runtime.getRuntime().halt(0);
    }

    static String apache(DockerImageName image) throws Exception {
        KafkaContainer container = new KafkaContainer(image);
        return Containers.exchange(container, container::getBootstrapServers);
    }

    static String confluent(DockerImageName image) throws Exception {
        ConfluentKafkaContainer container = new ConfluentKafkaContainer(image);
        return Containers.exchange(container, container::getBootstrapServers);
    }
}
