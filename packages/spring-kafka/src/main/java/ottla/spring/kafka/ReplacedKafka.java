package ottla.spring.kafka;

import java.util.HashMap;
import java.util.Map;
import java.util.Set;

/** The Kafka that Spring would run. Its KRaft broker is Kafka's test kit, which never gets {@code ports}, and overwrites some properties. */
enum ReplacedKafka {
    /** Spring Boot 3.2 to 3.4. The test kit also overwrites the listeners. */
    BEFORE_3_9,
    /** Spring Boot 3.5. From here on, it keeps a test's listeners. */
    VERSION_3_9,
    /** Spring Boot 4. */
    VERSION_4;

    private static final Set<String> OF_NODE = Set.of("log.dirs", "metadata.log.dir", "node.id", "process.roles", "controller.quorum.voters");
    private static final Set<String> OF_LISTENERS =
            Set.of("listeners", "listener.security.protocol.map", "inter.broker.listener.name", "controller.listener.names");

    /** By classes of Spring and of the client, because the server can be excluded, and vendors number their clients differently. */
    static ReplacedKafka onClassPath() {
        if (!StandIns.hasClass("org/springframework/kafka/test/EmbeddedKafkaZKBroker")) {
            return VERSION_4;
        }
        return StandIns.hasClass("org/apache/kafka/clients/admin/RaftVoterEndpoint") ? VERSION_3_9 : BEFORE_3_9;
    }

    /** What the test kit leaves of a test's properties. */
    Map<String, Object> effective(Map<String, Object> properties) {
        Map<String, Object> effective = new HashMap<>(properties);
        effective.keySet().removeAll(OF_NODE);
        if (this == BEFORE_3_9) {
            effective.keySet().removeAll(OF_LISTENERS);
        }
        return effective;
    }
}
