package ottla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.time.Instant;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import ottla.junit.OttlaExtension;
import ottla.spring.EmbeddedOttla;

/** What the failures of tests carry, with a real broker. */
@Timeout(120)
class ReportTest {
    static class WithExtension {
        @RegisterExtension
        static final OttlaExtension OTTLA = new OttlaExtension().withTopics("prices:1:1:compact");

        @Test
        void aNoClient() {
            fail("own");
        }

        @Test
        void bRefused() throws Exception {
            sendWithoutKey(OTTLA.bootstrapServers());
        }

        @Test
        void cLater() {
            fail("own");
        }

        @Test
        void dDies() throws Exception {
            ProcessHandle broker = newestChild();
            broker.destroyForcibly();
            broker.onExit().get(60, TimeUnit.SECONDS);
            fail("own");
        }
    }

    @Test
    void aFailureHasWhatHappenedInItsOwnWindow() {
        var failures = Failures.of(WithExtension.class, Map.of());
        assertReport(failures.get("aNoClient"), "own", "(?s).*\nNo client has connected.*");
        assertReport(failures.get("bRefused"), "InvalidRecordException", "(?s).*\nRefused: [^\n]*prices.*");
        assertReport(failures.get("cLater"), "own", "(?s)(?!.*Refused).*");
        int killed = Windows.IS_CURRENT ? 1 : 137;
        assertReport(failures.get("dDies"), "own", "(?s)[^\n]*\nThe broker has died with exit status " + killed + ". Its last lines:\n  \\[.*");
    }

    @EmbeddedOttla(settings = "vendor.license=3")
    static class Aborted {
        @Test
        void aborted() {
            Assumptions.abort("own");
        }
    }

    @Test
    void anAbortedTestStaysSilent() {
        assertEquals(Map.of("aborted", List.of("org.opentest4j.TestAbortedException: own")), Failures.of(Aborted.class, Map.of()));
    }

    static class BrokenSetUp {
        @RegisterExtension
        static final OttlaExtension OTTLA = new OttlaExtension().with("vendor.license", 3);

        @BeforeAll
        static void setUp() {
            fail("own");
        }

        @Test
        void neverRuns() {
            fail("other");
        }
    }

    @Test
    void aFailedSetUpHasTheWarningsOfTheStart() {
        assertReport(Failures.of(BrokenSetUp.class, Map.of()).get("ReportTest$BrokenSetUp"), "own", "(?s).*WARN [^\n]*vendor.license.*");
    }

    @SpringJUnitConfig
    @DirtiesContext(classMode = DirtiesContext.ClassMode.AFTER_EACH_TEST_METHOD)
    @EmbeddedOttla(topics = "prices:1:1:compact")
    static class WithContext {
        @Test
        void refused(@Autowired OttlaBroker broker) throws Exception {
            sendWithoutKey(broker.bootstrapServers());
        }
    }

    @EmbeddedOttla(topics = "prices:1:1:compact")
    static class WithoutContext {
        @Test
        void refused(OttlaBroker broker) throws Exception {
            sendWithoutKey(broker.bootstrapServers());
        }
    }

    @Test
    void theAnnotationReportsOnce() {
        for (Class<?> tests : Set.of(WithContext.class, WithoutContext.class)) {
            assertReport(Failures.of(tests, Map.of()).get("refused"), "InvalidRecordException", "(?s).*\nRefused: [^\n]*prices.*");
        }
    }

    @Test
    @DisabledOnOs(value = OS.WINDOWS, disabledReason = "Windows has no clusters")
    void aNodeThatATestHasKilledHasNotDied() {
        try (var cluster = OttlaBroker.builder().cluster(3).with("vendor.license", 3).start()) {
            cluster.killNode(2);
            var failure = new AssertionError();
            cluster.afterTest(failure);
            String report = failure.getSuppressed()[0].getMessage();
            assertTrue(report.matches("(?s).*WARN [^\n]*vendor.license.*"), report);
            assertFalse(report.contains("died"), report);
        }
    }

    @Test
    void aConcurrentTestThatEndsTakesNothingAway() throws Exception {
        try (var broker = OttlaBroker.builder().with("vendor.license", 3).withTopics("prices:1:1:compact").start()) {
            broker.beforeTest();
            assertThrows(ExecutionException.class, () -> sendWithoutKey(broker.bootstrapServers()));
            CompletableFuture.runAsync(broker::afterTest, task -> new Thread(task).start()).join();
            var failure = new AssertionError();
            broker.afterTest(failure);
            String report = List.of(failure.getSuppressed()).toString();
            assertTrue(report.matches("(?s).*\nRefused: [^\n]*prices.*WARN .*vendor.license.*"), report);
        }
    }

    @Test
    void ownListenersGiveNoWarning() {
        try (var broker = OttlaBroker.builder().with("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0").start()) {
            assertEquals("No client has connected to " + broker.bootstrapServers() + ".", broker.report());
        }
    }

    private static void assertReport(List<String> messages, String own, String report) {
        assertEquals(2, messages.size(), messages::toString);
        assertTrue(messages.get(0).contains(own) && messages.get(1).matches(report), messages::toString);
    }

    /** Windows does not tell the arguments of a process. */
    private static ProcessHandle newestChild() {
        return ProcessHandle.current().children().max(Comparator.comparing(child -> child.info().startInstant().orElse(Instant.MIN))).orElseThrow();
    }

    private static void sendWithoutKey(String servers) throws Exception {
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("prices", "10")).get();
        }
    }
}
