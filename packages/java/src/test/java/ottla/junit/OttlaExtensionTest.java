package ottla.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;
import ottla.FaultException;
import ottla.Request;
import ottla.Rule;

class OttlaExtensionTest {
    @RegisterExtension
    static final OttlaExtension OTTLA = new OttlaExtension();

    @Test
    void recordsArrive() throws Exception {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", OTTLA.bootstrapServers(), "group.id", "readers", "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "first", "book")).get();
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            ConsumerRecord<String, String> record = consumer.poll(Duration.ofSeconds(30)).iterator().next();
            assertEquals("book", record.value());
        }
    }

    @Test
    void rulesFireAndRequestsAreListed() throws Exception {
        String clientId = "a \"shop\" \\ \u00e9\t\u0001.";
        var once = OTTLA.on("Produce").topic("ruled").partition(0).clientId(clientId).times(1).probability(1, -1);
        List<Rule> rules;
        Map<String, Object> settings = Map.of("bootstrap.servers", OTTLA.bootstrapServers(), "client.id", clientId);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            // A topic that is being created would add retries.
            producer.send(new ProducerRecord<>("ruled", "pen")).get();
            OTTLA.clearRequests();
            rules = List.of(once.disconnect(), once.fail("NOT_ENOUGH_REPLICAS"), once.delay(Duration.ofMillis(50)));
            producer.send(new ProducerRecord<>("ruled", "book"));
            rules.get(2).awaitHits(1, Duration.ofSeconds(60));
        }
        var requests = OTTLA.requests("Produce");
        assertEquals(rules.stream().map(Rule::id).toList(), requests.stream().map(Request::rule).toList());
        assertEquals(List.of(clientId, List.of("ruled"), "NOT_ENOUGH_REPLICAS"),
                List.of(requests.get(1).clientId(), requests.get(1).topics(), requests.get(1).error()));
        assertTrue(requests.get(2).duration().toMillis() >= 50);
        rules.get(0).close();
        assertEquals(1, rules.get(0).hits());
    }

    @Test
    void aRecordIsStoredBeforeItsError() throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", OTTLA.bootstrapServers(), "enable.idempotence", false);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("twice", "pen")).get();
            OTTLA.on("Produce").node(1).skip(1).times(1).failAfter("NOT_ENOUGH_REPLICAS_AFTER_APPEND");
            assertEquals(1, producer.send(new ProducerRecord<>("twice", "ink")).get().offset());
            assertEquals(3, producer.send(new ProducerRecord<>("twice", "book")).get().offset());
        }
    }

    @Test
    void refusalsNameTheCause() {
        assertRefused(400, "Produce", () -> OTTLA.on("Prodcue").disconnect());
        assertRefused(404, "absent", () -> OTTLA.expireMember("absent", "member"));
        assertRefused(404, "absent", () -> OTTLA.expireMembers("absent"));
        assertRefused(404, "absent", () -> OTTLA.runCompaction("absent"));
        assertRefused(404, "absent", () -> OTTLA.moveLeader("absent", 0));
        assertRefused(404, "absent", () -> OTTLA.moveLeader("absent", 0, 1));
    }

    static Rule ruleOfEarlierTest;

    @Nested
    class SharesTheBroker {
        @RepeatedTest(2)
        void aRuleEndsWithItsTest() {
            if (ruleOfEarlierTest != null) {
                assertRefused(404, "rule", ruleOfEarlierTest::hits);
            }
            ruleOfEarlierTest = OTTLA.on("TxnOffsetCommit").group("readers").transactionalId("bank").optional().disconnect();
        }
    }

    static void assertRefused(int status, String text, Executable call) {
        var refusal = assertThrows(FaultException.class, call);
        assertEquals(status, refusal.status(), refusal.getMessage());
        assertTrue(refusal.getMessage().contains(text), refusal.getMessage());
    }
}
