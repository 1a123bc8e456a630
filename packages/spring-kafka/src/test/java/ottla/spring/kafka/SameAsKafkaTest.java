package ottla.spring.kafka;

import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.NewTopic;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.core.io.support.PropertiesLoaderUtils;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import ottla.spring.OttlaKafkaBroker;

/** These also run on Spring's own broker, with the adapter off. Two brokers with the same settings are what two cached contexts have. */
class SameAsKafkaTest {
    private static final boolean IS_KAFKA_3 = kafkaVersion().startsWith("3.");

    private final List<EmbeddedKafkaBroker> brokers = new ArrayList<>();
    @TempDir Path directory;

    @Test
    void twoBrokersWithTheSamePorts() throws IOException {
        assertTwoRun(Map.of(), freePort());
    }

    @Test
    void twoBrokersWithTheSameDirectory() {
        assertTwoRun(Map.of("log.dirs", directory.toString()), 0);
    }

    @Test
    void twoBrokersWithTheSameListenersBeforeKafka39() throws IOException {
        assumeTrue(IS_KAFKA_3 && !kafkaVersion().startsWith("3.9."));
        assertTwoRun(Map.of("listeners", "PLAINTEXT://localhost:" + freePort()), 0);
    }

    @Test
    @DisabledOnOs(value = OS.WINDOWS, disabledReason = "Windows has no clusters")
    void aClusterWithAnyPortsAndTheSettingsOfOneNode() {
        // In Kafka 4.1's embedded cluster, a follower dies of the response to UpdateRaftVoter. The fetch timeout decides when it sends that request.
        var settings = Map.of("log.dirs", directory.toString(), "node.id", "7", "controller.quorum.fetch.timeout.ms", "60000");
        var cluster = start(2, settings, 19092, 29092);
        assertThat(cluster.addTopicsWithResults(new NewTopic("orders", 1, (short) 2))).containsEntry("orders", null);
    }

    @Test
    void onlyKafka3AcceptsSmallSegments() {
        var topic = new NewTopic("small", 1, (short) 1).configs(Map.of("segment.bytes", "10000"));
        Exception refusal = start(1, Map.of(), 0).addTopicsWithResults(topic).get("small");
        assertThat(refusal == null).as("%s", refusal).isEqualTo(IS_KAFKA_3);
    }

    @AfterEach
    void stop() {
        brokers.forEach(EmbeddedKafkaBroker::destroy);
    }

    private void assertTwoRun(Map<String, String> properties, int port) {
        for (var broker : List.of(start(1, properties, port), start(1, properties, port))) {
            // If they shared their address or their data, the second would have the topic already.
            assertThat(broker.addTopicsWithResults("orders")).containsEntry("orders", null);
        }
    }

    private EmbeddedKafkaBroker start(int count, Map<String, String> properties, int... ports) {
        EmbeddedKafkaBroker broker = new EmbeddedKafkaKraftBroker(count, 1).kafkaPorts(ports).brokerProperties(properties);
        assertThat(broker instanceof OttlaKafkaBroker).isNotEqualTo("false".equals(System.getProperty("ottla.adapter.enabled")));
        brokers.add(broker);
        broker.afterPropertiesSet();
        return broker;
    }

    private static int freePort() throws IOException {
        try (var socket = new ServerSocket(0)) {
            return socket.getLocalPort();
        }
    }

    /** The class that has the version is in another package in Kafka 4.4. */
    private static String kafkaVersion() {
        try {
            return PropertiesLoaderUtils.loadAllProperties("kafka/kafka-version.properties").getProperty("version");
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
