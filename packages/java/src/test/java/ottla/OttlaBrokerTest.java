package ottla;

import static org.junit.jupiter.api.Assertions.assertEquals;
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
import java.util.logging.Logger;
import org.apache.kafka.clients.admin.Admin;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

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
    void aMistypedSettingIsLogged() {
        List<String> messages = new ArrayList<>();
        Logger logger = Logger.getLogger("ottla");
        logger.setFilter(record -> messages.add(record.getMessage()));
        try {
            OttlaBroker.builder().with("num.partitons", 3).start().close();
        } finally {
            logger.setFilter(null);
        }
        assertEquals(1, messages.size(), messages::toString);
        assertTrue(messages.get(0).contains("num.partitons"), messages::toString);
    }

    @Test
    void aFailedStartSaysWhy() {
        String message = assertThrows(UncheckedIOException.class, OttlaBroker.builder().with("num.partitions", "many")::start).getMessage();
        assertTrue(message.contains("num.partitions"), message);
    }

    @Test
    void aStartHasADeadline() {
        String message = assertThrows(IOException.class, () -> BrokerProcess.start(List.of("cat"), Duration.ZERO)).getMessage();
        assertTrue(message.contains("did not start within"), message);
    }

    @Test
    void endsWithAKilledJvm() throws Exception {
        Process jvm = new ProcessBuilder(System.getProperty("java.home") + "/bin/java", "-cp", System.getProperty("java.class.path"),
                OttlaBrokerTest.class.getName()).start();
        Path directory = Path.of(jvm.inputReader().readLine());
        assertTrue(Files.exists(directory));
        jvm.toHandle().destroyForcibly();
        while (Files.exists(directory)) {
            Thread.sleep(10);
        }
    }

    /** The JVM that is killed. Its call also shows that a proxy, which would never respond, is not used. */
    public static void main(String[] arguments) throws IOException {
        var proxy = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
        System.getProperties().putAll(Map.of("http.proxyHost", "127.0.0.1", "http.proxyPort", "" + proxy.getLocalPort(), "http.nonProxyHosts", ""));
        System.out.println(OttlaBroker.builder().cluster(1).start().nodes().get(0).log().getParent());
        System.in.read();
    }
}
