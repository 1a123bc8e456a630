import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetOutOfRangeException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import ottla.TopicRecord;
import ottla.junit.OttlaExtension;

/** Six failures that a correct application survives. With the variable NAIVE=1, each test also runs with a naive one, and fails. */
@Timeout(120)
class FailuresTest {
    @RegisterExtension
    static final OttlaExtension OTTLA = new OttlaExtension();

    @ParameterizedTest
    @MethodSource("naive")
    void lostResponse(boolean naive) throws Exception {
        send(OTTLA, new ProducerRecord<>("orders", "pen"));
        try (var producer = producer(OTTLA, Map.of("enable.idempotence", !naive));
                var rule = OTTLA.on("Produce").topic("orders").times(1).loseResponse()) {
            producer.send(new ProducerRecord<>("orders", "book")).get();
            assertEquals(1, rule.hits());
        }
        assertEquals(List.of("pen", "book"), OTTLA.records("orders").stream().map(TopicRecord::value).toList());
    }

    @ParameterizedTest
    @MethodSource("naive")
    void rebalanceBeforeCommit(boolean naive) {
        var processed = new ArrayList<String>();
        var assignments = new ArrayList<Object>();
        send(OTTLA, new ProducerRecord<>("payments", "first"));
        try (var consumer = consumer(OTTLA, Map.of("group.id", "billing"))) {
            consumer.subscribe(List.of("payments"), new ConsumerRebalanceListener() {
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                    assignments.add(partitions);
                }

                public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                    if (!naive) consumer.commitSync();
                }
            });
            pollUntil(consumer, processed, () -> processed.contains("first"));
            OTTLA.rebalance("billing");
            pollUntil(consumer, processed, () -> assignments.size() == 2);
            send(OTTLA, new ProducerRecord<>("payments", "second"));
            pollUntil(consumer, processed, () -> processed.contains("second"));
        }
        assertEquals(List.of("first", "second"), processed);
    }

    @ParameterizedTest
    @MethodSource("naive")
    void outputIsBlocked(boolean naive) throws Exception {
        send(OTTLA, new ProducerRecord<>("payments", "first"));
        // Clients do not retry after this error, so the application has to deal with it. It may give up.
        try (var rule = OTTLA.on("Produce").topic("invoices").fail("TOPIC_AUTHORIZATION_FAILED")) {
            billOnePayment(naive);
            assertEquals(1, rule.hits());
        }
        // The application has stopped, so no commit is still to come.
        assertEquals(0, committed("billing", "payments"), "a payment is committed without its invoice");
        billOnePayment(naive);
        assertEquals(List.of("first"), OTTLA.records("invoices").stream().map(TopicRecord::value).toList());
    }

    static void billOnePayment(boolean naive) throws InterruptedException {
        try (var consumer = consumer(OTTLA, Map.of("group.id", "billing")); var producer = producer(OTTLA, Map.of())) {
            var payments = new ArrayList<String>();
            consumer.subscribe(List.of("payments"));
            pollUntil(consumer, payments, () -> !payments.isEmpty());
            var sent = producer.send(new ProducerRecord<>("invoices", payments.get(0)));
            producer.flush(); // returns alike for a stored invoice and a refused one
            if (!naive) sent.get();
            consumer.commitSync();
        } catch (ExecutionException error) {
            System.out.println("not billed: " + error);
        }
    }

    @ParameterizedTest
    @MethodSource("naive")
    void transactionTimesOut(boolean naive) throws Exception {
        for (int attempt = 0; attempt < (naive ? 1 : 2); attempt++) {
            try (var producer = producer(OTTLA, Map.of("transactional.id", "bank"))) {
                producer.initTransactions();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>("transfers", "100 EUR"));
                producer.flush();
                if (attempt == 0) OTTLA.timeOutTransaction("bank");
                producer.commitTransaction();
                break;
            } catch (KafkaException error) {
                System.out.println("not committed: " + error);
            }
        }
        assertEquals(List.of("100 EUR"), OTTLA.records("transfers").stream().map(TopicRecord::value).toList());
    }

    @ParameterizedTest
    @MethodSource("naive")
    void retentionOvertakesConsumer(boolean naive) {
        var partition = new TopicPartition("events", 0);
        send(OTTLA, new ProducerRecord<>("events", 0, 1L, null, "from 1970"));
        OTTLA.runRetention("events");
        send(OTTLA, new ProducerRecord<>("events", "from today"));
        try (var consumer = consumer(OTTLA, Map.of("auto.offset.reset", naive ? "earliest" : "none"))) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0); // where it had stopped
            assertThrows(OffsetOutOfRangeException.class, () -> consumer.poll(Duration.ofSeconds(60)), "records were skipped silently");
        }
    }

    @Nested
    @DisabledOnOs(value = OS.WINDOWS, disabledReason = "Windows has no clusters")
    class InACluster {
        @RegisterExtension
        static final OttlaExtension CLUSTER = OttlaExtension.cluster();

        @ParameterizedTest
        @MethodSource("FailuresTest#naive")
        void leaderDies(boolean naive) throws Exception {
            String topic = "clicks-" + naive;
            try (var producer = producer(CLUSTER, Map.of("acks", naive ? "1" : "all"))) {
                producer.send(new ProducerRecord<>(topic, "start")).get();
                int leader = producer.partitionsFor(topic).get(0).leader().id();
                var followers = IntStream.of(1, 2, 3).filter(node -> node != leader).boxed().toList();
                followers.forEach(CLUSTER::pauseNode);
                for (int count = 0; count < 200; count++) {
                    producer.send(new ProducerRecord<>(topic, count + "x".repeat(10_000))); // in all, more than a follower gets in one fetch
                }
                if (naive) producer.flush(); // only acks=1 is acknowledged without the followers
                CLUSTER.killNode(leader);
                followers.forEach(CLUSTER::resumeNode);
            }
            assertEquals(201, CLUSTER.records(topic).stream().map(TopicRecord::value).distinct().count(), "acknowledged records are lost");
        }
    }

    static List<Boolean> naive() {
        return System.getenv("NAIVE") == null ? List.of(false) : List.of(false, true);
    }

    @BeforeEach
    void emptyBroker() {
        OTTLA.reset();
    }

    static KafkaProducer<String, String> producer(OttlaExtension ottla, Map<String, Object> given) {
        Map<String, Object> settings = new HashMap<>(given);
        settings.put("bootstrap.servers", ottla.bootstrapServers());
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    /** It commits only when it is told to, and notices a rebalance soon. */
    static KafkaConsumer<String, String> consumer(OttlaExtension ottla, Map<String, Object> given) {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", ottla.bootstrapServers(), "auto.offset.reset", "earliest",
                "enable.auto.commit", false, "isolation.level", "read_committed", "heartbeat.interval.ms", 100, "fetch.max.wait.ms", 50));
        settings.putAll(given);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    static void send(OttlaExtension ottla, ProducerRecord<String, String> record) {
        try (var producer = producer(ottla, Map.of())) {
            producer.send(record);
        }
    }

    static void pollUntil(KafkaConsumer<String, String> consumer, List<String> values, BooleanSupplier isDone) {
        while (!isDone.getAsBoolean()) {
            consumer.poll(Duration.ofMillis(50)).forEach(record -> values.add(record.value()));
        }
    }

    /** The group's offset in a topic with one partition; 0 without a commit. */
    static long committed(String group, String topic) {
        var partition = new TopicPartition(topic, 0);
        try (var consumer = consumer(OTTLA, Map.of("group.id", group))) {
            var commit = consumer.committed(Set.of(partition)).get(partition);
            return commit == null ? 0 : commit.offset();
        }
    }
}
