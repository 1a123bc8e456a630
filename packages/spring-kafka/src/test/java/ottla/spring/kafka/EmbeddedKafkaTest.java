package ottla.spring.kafka;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.net.ServerSocket;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicExistsException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.util.ClassUtils;
import ottla.OttlaBroker;
import ottla.spring.OttlaKafkaBroker;

/** Without a Spring context. With Spring Boot 3, the annotation asks for ZooKeeper. */
@EmbeddedKafka(count = 3, topics = "orders")
class EmbeddedKafkaTest {
    @Test
    void runsOttlaWithSpringsDefaults(EmbeddedKafkaBroker broker) throws Exception {
        assertThat(broker).isInstanceOf(OttlaKafkaBroker.class);
        assertThat(ClassUtils.isPresent("scala.Option", null)).isEqualTo(Boolean.getBoolean("with.server"));
        try (var admin = Admin.create(Map.of("bootstrap.servers", broker.getBrokersAsString()))) {
            assertThat(admin.describeTopics(List.of("orders")).allTopicNames().get().get("orders").partitions())
                    .hasSize(2).allMatch(partition -> partition.replicas().size() == 3);
        }
    }

    @Test
    @SuppressWarnings({"deprecation", "removal"})
    void consumesFromEitherEnd(EmbeddedKafkaBroker broker) throws Exception {
        broker.addTopics(new NewTopic("prices", 1, (short) 3));
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(broker));
                var early = new KafkaConsumer<Integer, String>(KafkaTestUtils.consumerProps("early", "false", broker));
                var late = new KafkaConsumer<Integer, String>(KafkaTestUtils.consumerProps("late", "false", broker))) {
            producer.send(new ProducerRecord<>("prices", "old")).get();
            broker.consumeFromAnEmbeddedTopic(early, "prices");
            assertThat(KafkaTestUtils.getSingleRecord(early, "prices").value()).isEqualTo("old");
            broker.consumeFromAnEmbeddedTopic(late, true, "prices");
            producer.send(new ProducerRecord<>("prices", "new")).get();
            assertThat(KafkaTestUtils.getSingleRecord(late, "prices").value()).isEqualTo("new");
            assertThatThrownBy(() -> broker.consumeFromAnEmbeddedTopic(late, "absent")).hasMessageContaining("absent");
        }
    }

    @Test
    void addsTopicsWithResults(EmbeddedKafkaBroker broker) {
        Map<String, Exception> results = broker.addTopicsWithResults("orders", "refunds");
        assertThat(results).containsEntry("refunds", null);
        assertThat(results.get("orders")).hasCauseInstanceOf(TopicExistsException.class);
        assertThat(broker.getTopics()).contains("orders", "refunds");
    }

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
    void waitsAndReports(EmbeddedKafkaBroker broker) throws Exception {
        OttlaBroker ottla = OttlaKafkaBroker.ottlaOf(broker);
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(broker))) {
            producer.send(new ProducerRecord<>("orders", 0, 1, "book"));
            producer.send(new ProducerRecord<>("orders", 1, 2, "pen"));
            ottla.awaitRecords("orders", 2);
        }
        assertThat(ottla.report()).contains("Topic \"orders\": 2 records");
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
    void doesNotAdvertiseThePortOfAnotherProgram() throws Exception {
        try (var taken = new ServerSocket(0)) {
            var broker = new EmbeddedKafkaKraftBroker(1, 1).kafkaPorts(taken.getLocalPort())
                    .brokerProperty("advertised.listeners", "PLAINTEXT://localhost:" + taken.getLocalPort());
            assertThatThrownBy(broker::afterPropertiesSet).hasMessageContaining("in use");
        }
    }

    @Test
    void whatCannotWorkSaysSo() {
        assertThatThrownBy(new EmbeddedKafkaKraftBroker(2, 1).brokerProperty("broker.id", "7")::afterPropertiesSet).hasMessageContaining("broker.id");
        assertThatThrownBy(new EmbeddedKafkaKraftBroker(1, 1).brokerProperties(Map.of("node.id", "7", "num.partitions", "many"))::afterPropertiesSet)
                .hasMessageContaining("num.partitions");
        if (Boolean.getBoolean("with.server")) {
            assertThatThrownBy(() -> EmbeddedKafkaKraftBroker.class.getMethod("getCluster").invoke(new EmbeddedKafkaKraftBroker(1, 1)))
                    .cause().isInstanceOf(UnsupportedOperationException.class).hasMessageContaining("getCluster() does not work on Ottla");
        }
    }
}
