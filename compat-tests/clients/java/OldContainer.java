// Row java-1.16 of the check testcontainers. That version starts ZooKeeper in the container, and alters advertised.listeners afterwards.

import org.testcontainers.containers.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

public class OldContainer {
    public static void main(String[] arguments) {
        DockerImageName image = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("confluentinc/cp-kafka");
        Operations.run("KafkaContainer", () -> {
            try (KafkaContainer container = new KafkaContainer(image)) {
                container.start();
                String read = Letters.exchange(container.getBootstrapServers());
                Operations.expect("a new address", container.getLogs().contains("new advertised.listeners"), true);
                return read;
            }
        });
        Runtime.getRuntime().halt(0);
    }
}
