package ottla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;
import ottla.junit.OttlaExtension;

@Timeout(120)
class WaitsTest {
    private static final String GROUP = "a b+c&topic=%20/\u00e9";

    @RegisterExtension
    static final OttlaExtension OTTLA = new OttlaExtension().withTopics("orders", "unread");

    @Test
    void followARecordToItsCommit() throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", OTTLA.bootstrapServers(), "group.id", GROUP,
                "auto.offset.reset", "earliest", "enable.auto.commit", false, "fetch.max.wait.ms", 50);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            producer.send(new ProducerRecord<>("unread", "pen")).get();
            producer.send(new ProducerRecord<>("orders", "book"));
            OTTLA.awaitRecords("orders", 1);
            assertTimesOut(() -> OTTLA.awaitRecords("orders", 2, Duration.ZERO));

            assertTimesOut(() -> OTTLA.awaitAssignment(GROUP, Duration.ZERO));
            consumer.subscribe(List.of("orders"));
            assertEquals(1, consumer.poll(Duration.ofSeconds(60)).count());
            OTTLA.awaitAssignment(GROUP);
            assertTimesOut(() -> OTTLA.awaitAssignment(GROUP, 2, null, Duration.ZERO));
            assertTimesOut(() -> OTTLA.awaitAssignment(GROUP, 1, "unread", Duration.ZERO));

            assertTimesOut(() -> OTTLA.awaitCommit(GROUP, Duration.ZERO));
            consumer.commitSync();
            OTTLA.awaitCommit(GROUP);
            assertTimesOut(() -> OTTLA.awaitCommit(GROUP, "unread", Duration.ZERO));
        }
    }

    @RepeatedTest(2)
    void earlierTestsDoNotCount() throws Exception {
        String mark = OTTLA.mark("reused");
        send(OTTLA.bootstrapServers(), "reused");
        assertTimeoutPreemptively(Duration.ofMinutes(1), () -> OTTLA.awaitRecordsInThisTest("reused", 1));
        OTTLA.awaitRecordsAfter("reused", 1, mark);
        assertThrows(AssertionError.class, () -> OTTLA.awaitRecordsInThisTest("reused", 2, Duration.ZERO));
        assertThrows(AssertionError.class, () -> OTTLA.awaitRecordsAfter("reused", 2, mark, Duration.ZERO));
    }

    @RepeatedTest(2)
    void recordsAreFilteredAndAwaited() throws Exception {
        send(OTTLA.bootstrapServers(), "books");
        RecordQuery own = RecordQuery.topic("books").inThisTest();
        List<TopicRecord> records = OTTLA.records(own.search("BOOK").partition(0).count(1));
        assertEquals(List.of("book"), records.stream().map(TopicRecord::value).toList());
        assertEquals(4, records.get(0).valueBytes().length);
        for (RecordQuery query : List.of(own.key(GROUP), own.header("a"), own.where("a"))) {
            assertEquals(List.of(), OTTLA.records(query));
            String message = assertThrows(AssertionError.class, () -> OTTLA.records(query.count(1).timeout(Duration.ZERO))).getMessage();
            assertTrue(message.contains("key null, value book"), message);
        }
    }

    @Test
    void aResetCanKeepTopics() throws Exception {
        try (var broker = OttlaBroker.builder().start()) {
            send(broker.bootstrapServers(), "orders");
            String mark = broker.mark("orders");
            broker.resetKeepingTopics();
            assertEquals(mark, broker.mark("orders"));
            assertThrows(AssertionError.class, () -> broker.awaitRecords("orders", 1, Duration.ZERO));
            assertThrows(IllegalStateException.class, () -> broker.awaitRecordsInThisTest("orders", 1));
        }
    }

    @Test
    void aTimeoutHasTheReportOfEachBrokerOnce() {
        try (var broker = OttlaBroker.builder().start();
                var other = OttlaBroker.builder().start()) {
            var failure = new IllegalStateException(assertThrows(AssertionError.class, () -> broker.awaitRecords("orders", 1, Duration.ZERO)));
            assertTrue(failure.getMessage().contains("No client has connected to " + broker.bootstrapServers()), failure::getMessage);
            broker.afterTest(failure);
            assertEquals(0, failure.getSuppressed().length);
            other.afterTest(failure);
            assertEquals(1, failure.getSuppressed().length);
        }
    }

    @Test
    void aTimeoutOutOfRangeIsRefused() {
        for (Duration timeout : List.of(Duration.ofMinutes(-1), Duration.ofMinutes(6), ChronoUnit.FOREVER.getDuration())) {
            assertEquals(400, assertThrows(FaultException.class, () -> OTTLA.awaitCommit("absent", timeout)).status());
        }
    }

    @Test
    void anInterruptEndsAWait() {
        Thread.currentThread().interrupt();
        assertThrows(InterruptedException.class, () -> OTTLA.awaitAssignment("absent"));
    }

    private static void send(String servers, String topic) throws Exception {
        try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(topic, "book")).get();
        }
    }

    private static void assertTimesOut(Executable wait) {
        String message = assertThrows(AssertionError.class, wait).getMessage();
        assertTrue(message.startsWith("Timed out") && message.contains("\nTopic \"orders\": 1 record"), message);
    }
}
