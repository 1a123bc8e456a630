package ottla.spring.kafka;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.config.ConfigResource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import ottla.OttlaBroker;

/** Brokers that a test creates itself. */
class ConstructedBrokerTest {
    @Test
    void hasFixedPortsAndListeners() throws Exception {
        int[] ports;
        try (var first = new ServerSocket(0); var second = new ServerSocket(0)) {
            ports = new int[] {first.getLocalPort(), second.getLocalPort()};
        }
        var byPort = new EmbeddedKafkaKraftBroker(1, 1).kafkaPorts(ports[0]);
        var byListener = new EmbeddedKafkaKraftBroker(1, 1).brokerProperty("listeners", "PLAINTEXT://localhost:" + ports[1]);
        try {
            byPort.afterPropertiesSet();
            byListener.afterPropertiesSet();
            assertThat(List.of(byPort.getBrokersAsString(), byListener.getBrokersAsString())).containsExactly("localhost:" + ports[0], "localhost:" + ports[1]);
            byPort.addTopics(new NewTopic("assigned", Map.of(0, List.of(0))));
        } finally {
            byPort.destroy();
            byListener.destroy();
        }
    }

    @Test
    void keepsItsDataInLogDirs(@TempDir Path directory) {
        for (boolean isRestart : List.of(false, true)) {
            var broker = new EmbeddedKafkaKraftBroker(1, 1).brokerProperty("log.dirs", directory.toString());
            try {
                broker.afterPropertiesSet();
                assertThat(broker.addTopicsWithResults("kept").get("kept") != null).isEqualTo(isRestart);
            } finally {
                broker.destroy();
            }
        }
    }

    @Test
    void toleratesAMistypedSettingAsKafkaDoes() {
        var broker = new EmbeddedKafkaKraftBroker(1, 1).brokerProperty("num.partitons", "3");
        try {
            broker.afterPropertiesSet();
            assertThat(broker.getBrokersAsString()).startsWith("localhost:");
        } finally {
            broker.destroy();
        }
    }

    @Test
    void aTestCanAskForKafka4() {
        var broker = new EmbeddedKafkaKraftBroker(1, 1).brokerProperty("ottla.kafka3.enable", "false");
        try {
            broker.afterPropertiesSet();
            var topic = new NewTopic("small", 1, (short) 1).configs(Map.of("segment.bytes", "10000"));
            assertThat(broker.addTopicsWithResults(topic).get("small")).hasMessageContaining("segment.bytes");
        } finally {
            broker.destroy();
        }
    }

    @Test
    void aSystemPropertyTurnsDevModeOnAndThoseOfTheTestWin() throws Exception {
        assertThat(rebalanceDelay(Map.of())).isEqualTo("0");
        System.setProperty("ottla.adapter.dev", "true");
        try {
            assertThat(rebalanceDelay(Map.of())).isEqualTo("50");
            assertThat(rebalanceDelay(Map.of("group.initial.rebalance.delay.ms", "7"))).isEqualTo("7");
            assertThat(rebalanceDelay(Map.of("ottla.dev.enable", "false"))).isEqualTo("0");
        } finally {
            System.clearProperty("ottla.adapter.dev");
        }
    }

    @Test
    void aSystemPropertyNamesASeedOnTheClassPath() {
        var broker = new EmbeddedKafkaKraftBroker(1, 1);
        System.setProperty("ottla.adapter.seed", "classpath:kafka");
        try {
            broker.afterPropertiesSet();
            assertThat(broker.addTopicsWithResults("seeded").get("seeded")).hasMessageContaining("already exists");
        } finally {
            System.clearProperty("ottla.adapter.seed");
            broker.destroy();
        }
    }

    private static String rebalanceDelay(Map<String, String> properties) throws Exception {
        var broker = new EmbeddedKafkaKraftBroker(1, 1).brokerProperties(properties);
        broker.afterPropertiesSet();
        var node = new ConfigResource(ConfigResource.Type.BROKER, "0");
        try (var admin = Admin.create(Map.of("bootstrap.servers", broker.getBrokersAsString()))) {
            return admin.describeConfigs(List.of(node)).all().get().get(node).get("group.initial.rebalance.delay.ms").value();
        } finally {
            broker.destroy();
        }
    }

    @Test
    void doesNotAdvertiseThePortOfAnotherProgram() throws Exception {
        // Windows lets a program bind one address of a port that another has for all addresses.
        try (var taken = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            var broker = new EmbeddedKafkaKraftBroker(1, 1).kafkaPorts(taken.getLocalPort())
                    .brokerProperty("advertised.listeners", "PLAINTEXT://localhost:" + taken.getLocalPort());
            assertThatThrownBy(broker::afterPropertiesSet).hasMessageContaining("in use");
        }
    }

    @Test
    void whatCannotWorkSaysSo() {
        if (OttlaBroker.whyClusterUnavailable().isEmpty()) {
            assertThatThrownBy(new EmbeddedKafkaKraftBroker(2, 1).brokerProperty("broker.id", "7")::afterPropertiesSet).hasMessageContaining("broker.id");
        }
        assertThatThrownBy(new EmbeddedKafkaKraftBroker(1, 1).brokerProperties(Map.of("node.id", "7", "num.partitions", "many"))::afterPropertiesSet)
                .hasMessageContaining("num.partitions");
        if (Boolean.getBoolean("with.server")) {
            assertThatThrownBy(() -> EmbeddedKafkaKraftBroker.class.getMethod("getCluster").invoke(new EmbeddedKafkaKraftBroker(1, 1)))
                    .cause().isInstanceOf(UnsupportedOperationException.class).hasMessageContaining("getCluster() does not work on Ottla");
        }
    }
}
