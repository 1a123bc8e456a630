package ottla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.logging.Logger;
import org.apache.kafka.clients.admin.Admin;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Timeout(120)
class OttlaBrokerTest {
    @Test
    void hasSettingsAndTopics() throws Exception {
        try (var broker = OttlaBroker.builder().withTopics("orders:3").with("ottla.create.topics", "events").with("num.partitions", 2).start();
                var admin = Admin.create(Map.of("bootstrap.servers", broker.bootstrapServers()))) {
            var topics = admin.describeTopics(List.of("orders", "events")).allTopicNames().get();
            assertEquals(3, topics.get("orders").partitions().size());
            assertEquals(2, topics.get("events").partitions().size());
        }
    }

    @Test
    void aMistypedSettingIsRefused() {
        var builder = OttlaBroker.builder().with("num.partitons", 3);
        String message = assertThrows(UncheckedIOException.class, builder::start).getMessage();
        assertTrue(message.contains("Did you mean num.partitions?"), message);
        builder.ignoringUnknownSettings().start().close();
    }

    @Test
    @SuppressWarnings("try")
    void aRuleThatNeverFiredFailsItsTest() {
        try (var broker = OttlaBroker.builder().withTopics("orders").start()) {
            var mistyped = broker.on("Produce").topic("order");
            mistyped.disconnect();
            broker.afterTest(new IllegalStateException("The test's own failure is enough."));
            for (Consumer<Rule> remove : List.<Consumer<Rule>>of(Rule::close, _ -> broker.reset(), _ -> broker.afterTest(), _ -> broker.close())) {
                Rule rule = mistyped.disconnect();
                String message = assertThrows(AssertionError.class, () -> remove.accept(rule)).getMessage();
                assertTrue(message.contains("never fired. There is no topic \"order\""), message);
            }
        }
    }

    @Test
    void aForeignSettingIsLogged() {
        List<String> messages = new ArrayList<>();
        Logger logger = Logger.getLogger("ottla");
        logger.setFilter(record -> messages.add(record.getMessage()));
        try {
            OttlaBroker.builder().with("vendor.license", 3).start().close();
        } finally {
            logger.setFilter(null);
        }
        assertEquals(1, messages.size(), messages::toString);
        assertTrue(messages.get(0).contains("vendor.license"), messages::toString);
    }

    @Test
    void aFailedStartSaysWhy() {
        String message = assertThrows(UncheckedIOException.class, OttlaBroker.builder().with("num.partitions", "many")::start).getMessage();
        assertTrue(message.contains("num.partitions"), message);
    }

    @Test
    void aStartHasADeadline() {
        String message = assertThrows(IOException.class, () -> BrokerProcess.start(Imitation.command("", 0, ""), Duration.ZERO)).getMessage();
        assertTrue(message.contains("did not start within"), message);
    }

    @Test
    void argumentsArriveUnchanged() throws IOException {
        for (String key : List.of("a\"b\"", "a \"b c\" %OS%", "a\\\"b \\\\\" c\\")) {
            BrokerProcess broker = start("--override=" + key + "=\\", "--override=other=\"\"");
            broker.stop();
            var warnings = broker.addresses().getArray("warnings");
            String shown = key.replace("\\", "\\\\").replace("\"", "\\\"");
            assertTrue(warnings.toString().contains(" " + shown + " ") && warnings.toString().contains("other"), warnings::toString);
            assertEquals(0, broker.process().exitValue());
        }
    }

    @Test
    void onlyTheTemporaryDataOfAKilledBrokerAreRemoved(@TempDir Path parent) throws IOException {
        assertFalse(hasDataAfterKill(start()));
        assertTrue(hasDataAfterKill(start("--override=log.dirs=" + parent.resolve("ottla-chosen"))));
    }

    @Test
    void onlyWindowsRefusesACluster() {
        assertEquals(Optional.empty(), OttlaBroker.whyUnavailable());
        assertEquals(Windows.IS_CURRENT, OttlaBroker.whyClusterUnavailable().isPresent());
        if (Windows.IS_CURRENT) {
            String message = assertThrows(UncheckedIOException.class, OttlaBroker.builder().cluster(3)::start).getMessage();
            assertTrue(message.contains("not available on Windows"), message);
        }
    }

    @Test
    void endsWithAKilledJvm(@TempDir Path temporary) throws Exception {
        var builder = new ProcessBuilder(Imitation.JAVA, "-XX:-UsePerfData", "-Djava.io.tmpdir=" + temporary, OttlaBrokerTest.class.getName());
        builder.environment().put("CLASSPATH", System.getProperty("java.class.path"));
        builder.environment().put(Windows.IS_CURRENT ? "TMP" : "TMPDIR", temporary.toString());
        Process jvm = builder.start();
        assertEquals("started", jvm.inputReader().readLine());
        assertTrue(temporary.toFile().list().length > 0);
        jvm.toHandle().destroyForcibly();
        while (temporary.toFile().list().length > 0) {
            Thread.sleep(10);
        }
    }

    private static BrokerProcess start(String... arguments) throws IOException {
        List<String> command = new ArrayList<>(List.of(Binary.find(), "--port=0", "--temporary", "--json", "--stop-with-stdin"));
        command.addAll(List.of(arguments));
        return BrokerProcess.start(command, Duration.ofSeconds(60));
    }

    private static boolean hasDataAfterKill(BrokerProcess broker) {
        broker.process().destroyForcibly();
        broker.stop();
        return Files.exists(Path.of(broker.addresses().getString("directory")));
    }

    /** The JVM that is killed. Its call also shows that a proxy, which would never respond, is not used. */
    public static void main(String[] arguments) throws IOException {
        var proxy = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
        System.getProperties().putAll(Map.of("http.proxyHost", "127.0.0.1", "http.proxyPort", "" + proxy.getLocalPort(), "http.nonProxyHosts", ""));
        OttlaBroker.Builder builder = Windows.IS_CURRENT ? OttlaBroker.builder() : OttlaBroker.builder().cluster(1);
        builder.start().clearRules();
        System.out.println("started");
        System.in.read();
    }
}
