// Row java of the check testcontainers: the container classes of Testcontainers (MIT) start the image in place of Kafka's, with each
// listener that they offer.

import java.util.function.Supplier;
import org.testcontainers.containers.Container.ExecResult;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

public class Containers {
    public static void main(String[] arguments) {
        DockerImageName image = DockerImageName.parse(arguments[0]);
        DockerImageName apache = image.asCompatibleSubstituteFor("apache/kafka"), confluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        Operations.run("KafkaContainer", () -> {
            KafkaContainer container = new KafkaContainer(apache);
            return exchange(container, container::getBootstrapServers);
        });
        Operations.run("ConfluentKafkaContainer", () -> {
            ConfluentKafkaContainer container = new ConfluentKafkaContainer(confluent);
            return exchange(container, container::getBootstrapServers);
        });
        Operations.run("KafkaContainer.withListener", () -> {
            try (Network network = Network.newNetwork()) {
                KafkaContainer container = new KafkaContainer(apache).withNetwork(network).withListener("kafka:19092");
                return exchange(container, container::getBootstrapServers, "/opt/kafka/bin/kafka-topics.sh", "--bootstrap-server", "kafka:19092", "--list");
            }
        });
        Operations.run("ConfluentKafkaContainer.withListener", () -> {
            try (Network network = Network.newNetwork()) {
                ConfluentKafkaContainer container = new ConfluentKafkaContainer(confluent).withNetwork(network).withListener("kafka:19092");
                return exchange(container, container::getBootstrapServers, "kafka-topics", "--bootstrap-server", "kafka:19092", "--list");
            }
        });
        Operations.run("containers.KafkaContainer.withKraft", () -> deprecated(confluent, true));
        Operations.run("containers.KafkaContainer", () -> deprecated(confluent, false));
        Runtime.getRuntime().halt(0);
    }

    @SuppressWarnings("deprecation")
    static String deprecated(DockerImageName image, boolean kraft) throws Exception {
        org.testcontainers.containers.KafkaContainer container = new org.testcontainers.containers.KafkaContainer(image);
        if (kraft) container.withKraft();
        return exchange(container, container::getBootstrapServers);
    }

    /** Starts the container, sends records and reads them in a group; then runs a command in the container, if there is one. */
    static String exchange(GenericContainer<?> container, Supplier<String> address, String... command) throws Exception {
        try (container) {
            container.start();
            String read = Letters.exchange(address.get());
            if (command.length == 0) return read;
            ExecResult done = container.execInContainer(command);
            Operations.expect("exit code of " + String.join(" ", command), done.getExitCode() + " " + done.getStderr(), "0 ");
            return read + ", topics " + done.getStdout().strip().replace('\n', ' ');
        }
    }
}
