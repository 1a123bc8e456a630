package ottla.spring;

import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import ottla.OttlaBroker;

/** Translates the ports and properties of an embedded Kafka, which take that broker's own listeners for granted. */
final class KafkaSettings {
    private static final List<String> OF_ONE_NODE = List.of("listeners", "advertised.listeners", "log.dirs", "node.id", "broker.id");
    private static final String PROTOCOLS = "listener.security.protocol.map";
    /** Kafka's default, and the listener of its test kit. */
    private static final String USUAL_PROTOCOLS = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,EXTERNAL:PLAINTEXT";

    private KafkaSettings() {}

    static OttlaBroker.Builder builder(int count, int[] ports, Map<?, ?> properties) {
        Map<String, String> settings = new HashMap<>();
        properties.forEach((key, value) -> settings.put(key.toString(), value.toString().strip()));
        boolean areFree = Arrays.stream(ports).allMatch(port -> port == 0);
        if (!areFree && !Arrays.equals(ports, IntStream.range(ports[0], ports[0] + count).toArray())) {
            throw new IllegalArgumentException("Ottla needs " + count + " consecutive ports, or 0 for free ones, not " + Arrays.toString(ports));
        }
        int port = areFree ? 0 : ports[0];
        OttlaBroker.Builder builder = OttlaBroker.builder();
        if (count == 1) {
            completeListeners(settings, port);
        } else {
            OF_ONE_NODE.stream().filter(settings::containsKey).findFirst().ifPresent(key -> {
                throw new IllegalArgumentException("Ottla cannot give the same " + key + " to " + count + " nodes. Remove it from the properties.");
            });
            builder.cluster(count, port);
        }
        settings.forEach(builder::with);
        return builder;
    }

    private static void completeListeners(Map<String, String> settings, int port) {
        String listeners = settings.getOrDefault("listeners", port == 0 ? null : "PLAINTEXT://localhost:" + port);
        if (listeners == null) {
            return;
        }
        if (port != 0 && !listeners.contains(":" + port)) {
            warn("The port " + port + " has no effect: the property listeners takes precedence.");
        }
        // The controller and HTTP would have their usual ports, which only one broker on a computer can have.
        settings.putIfAbsent("ottla.http.listener", "127.0.0.1:0");
        if (!settings.containsKey("controller.listener.names")) {
            String protocols = settings.getOrDefault(PROTOCOLS, USUAL_PROTOCOLS);
            settings.put("listeners", listeners.contains("CONTROLLER:") ? listeners : listeners + ",CONTROLLER://127.0.0.1:0");
            settings.put(PROTOCOLS, protocols.contains("CONTROLLER:") ? protocols : protocols + ",CONTROLLER:PLAINTEXT");
        }
    }

    static void warn(String message) {
        System.getLogger("ottla").log(System.Logger.Level.WARNING, message);
    }
}
