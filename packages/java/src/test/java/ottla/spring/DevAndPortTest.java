package ottla.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.List;
import java.util.Map;
import java.util.function.UnaryOperator;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.config.ConfigResource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.core.annotation.AnnotationUtils;
import ottla.OttlaBroker;
import ottla.junit.OttlaExtension;

@Timeout(120)
class DevAndPortTest {
    private static final String DELAY = "group.initial.rebalance.delay.ms";
    private static final int PORT = freePort();

    @RegisterExtension
    static final OttlaExtension OTTLA = new OttlaExtension().withDev().withPort(PORT);

    @Test
    void theExtensionHasBoth() throws Exception {
        assertEquals("50", delayAt("localhost:" + PORT));
    }

    @Test
    void aSettingWins() throws Exception {
        try (var broker = OttlaBroker.builder().with(DELAY, 0).withDev().start()) {
            assertEquals("0", delayAt(broker.bootstrapServers()));
        }
    }

    @Test
    void theAnnotationHasBoth() throws Exception {
        int port = freePort();
        int nodes = OttlaBroker.whyClusterUnavailable().isEmpty() ? 2 : 1;
        for (boolean dev : List.of(true, false)) {
            // A written annotation cannot have a port that is known to be free.
            var annotation = AnnotationUtils.synthesizeAnnotation(Map.of("dev", dev, "port", port, "nodes", nodes), EmbeddedOttla.class, null);
            try (var broker = AnnotatedBroker.start(annotation, UnaryOperator.identity()).broker()) {
                assertEquals(nodes, broker.bootstrapServers().split(",").length);
                assertEquals(dev ? "50" : "0", delayAt("localhost:" + port));
            }
        }
    }

    private static String delayAt(String address) throws Exception {
        var node = new ConfigResource(ConfigResource.Type.BROKER, "1");
        try (var admin = Admin.create(Map.of("bootstrap.servers", address))) {
            return admin.describeConfigs(List.of(node)).all().get().get(node).get(DELAY).value();
        }
    }

    private static int freePort() {
        try (var socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            return socket.getLocalPort();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
