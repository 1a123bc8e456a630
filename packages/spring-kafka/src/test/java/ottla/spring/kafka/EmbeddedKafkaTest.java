package ottla.spring.kafka;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicExistsException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.util.ClassUtils;
import ottla.OttlaBroker;
import ottla.spring.OttlaKafkaBroker;

/** Without a Spring context. With Spring Boot 3, the annotation asks for ZooKeeper. */
// In this order, since Spring starts the brokers when JUnit evaluates its annotation.
@DisabledOnOs(value = OS.WINDOWS, disabledReason = "Windows has no clusters")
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
    void waitsAndReports(EmbeddedKafkaBroker broker) throws Exception {
        OttlaBroker ottla = OttlaKafkaBroker.ottlaOf(broker);
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(broker))) {
            producer.send(new ProducerRecord<>("orders", 0, 1, "book"));
            producer.send(new ProducerRecord<>("orders", 1, 2, "pen"));
            ottla.awaitRecords("orders", 2);
        }
        assertThat(ottla.report()).contains("Topic \"orders\": 2 records");
    }
}
