package ottla.spring.kafka;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledIf;
import org.junit.jupiter.api.condition.EnabledIf;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import ottla.OttlaBroker;
import ottla.spring.OttlaKafkaBroker;

/** Where Ottla has no clusters, several brokers are Kafka's, and a single one in the same JVM is still Ottla. */
@EnabledIf(value = "lacksClusters", disabledReason = "needs Windows")
class SeveralBrokersTest {
    private static final String HAS_SERVER = "ottla.spring.kafka.StandIns#hasKafkasServer";

    static boolean lacksClusters() {
        return OttlaBroker.whyClusterUnavailable().isPresent();
    }

    @Test
    @DisabledIf(HAS_SERVER)
    void withoutKafkasServerTheErrorSaysWhatToDo() {
        assertThatThrownBy(new EmbeddedKafkaKraftBroker(2, 1)::afterPropertiesSet).hasMessageContainingAll("Windows", "remove the exclusions");
    }

    @Nested
    @EnabledIf(HAS_SERVER)
    @SpringJUnitConfig
    @DirtiesContext
    // With the default fetch timeout, the follower in Kafka 4.1.2's test kit soon fails on an UpdateRaftVoter, also without the adapter.
    @EmbeddedKafka(count = 2, topics = "orders", adminTimeout = 60,
            brokerProperties = {"offsets.topic.num.partitions=1", "controller.quorum.fetch.timeout.ms=600000"})
    class WithKafkasServer {
        @Test
        void kafkaRunsBesideOttla(@Autowired EmbeddedKafkaBroker several) throws Exception {
            var single = new EmbeddedKafkaKraftBroker(1, 1, "orders");
            try {
                single.afterPropertiesSet();
                assertDelivers(single);
                assertDelivers(several);
                assertThat(several.getBrokersAsString().split(",")).hasSize(2);
                assertThat(OttlaKafkaBroker.ottlaOf(single).report()).contains("Topic \"orders\": 1 record");
                assertThatThrownBy(() -> OttlaKafkaBroker.ottlaOf(several)).hasMessageContainingAll("the embedded Kafka runs", "Windows");
            } finally {
                single.destroy();
            }
        }
    }

    @SuppressWarnings({"deprecation", "removal"})
    private static void assertDelivers(EmbeddedKafkaBroker broker) throws Exception {
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(broker));
                var consumer = new KafkaConsumer<Integer, String>(KafkaTestUtils.consumerProps("readers", "false", broker))) {
            producer.send(new ProducerRecord<>("orders", "book")).get();
            broker.consumeFromAnEmbeddedTopic(consumer, "orders");
            assertThat(KafkaTestUtils.getSingleRecord(consumer, "orders").value()).isEqualTo("book");
        }
    }
}
