package ottla.spring.kafka;

import java.util.Arrays;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.core.BrokerAddress;

/** What runs in place of {@code EmbeddedKafkaZKBroker}, the default of Spring Boot 3. Public only for that stand-in. */
public class ZooKeeperBroker extends KraftBroker {
    private static final int DEFAULT_TIMEOUT_MS = 18_000;

    protected ZooKeeperBroker(int count) {
        this(count, false);
    }

    protected ZooKeeperBroker(int count, boolean controlledShutdown, String... topics) {
        this(count, controlledShutdown, 2, topics);
    }

    @SuppressWarnings("this-escape")
    protected ZooKeeperBroker(int count, boolean controlledShutdown, int partitions, String... topics) {
        super(count, partitions, topics);
        // Not the stand-in's method, which may need fields that its constructor has yet to set.
        super.brokerProperty("controlled.shutdown.enable", controlledShutdown);
        super.brokerProperty("default.replication.factor", count);
    }

    /** Spring's broker with ZooKeeper obeys ports, listeners and directories, and fails if they are in use. */
    @Override
    boolean replacesTestKit() {
        return false;
    }

    @Override
    protected String host() {
        return LOOPBACK;
    }

    /** As Spring's class does, so that a later context does not find the address of a broker that has ended. */
    @Override
    public void destroy() {
        if (ottla() != null) {
            System.getProperties().values().removeIf(getBrokersAsString()::equals);
        }
        super.destroy();
    }

    public BrokerAddress[] getBrokerAddresses() {
        return Arrays.stream(getBrokersAsString().split(",")).map(BrokerAddress::fromAddress).toArray(BrokerAddress[]::new);
    }

    public BrokerAddress getBrokerAddress(int index) {
        return getBrokerAddresses()[index];
    }

    public EmbeddedKafkaBroker zkPort(int port) {
        return warnIfSet("zookeeperPort", port, 0);
    }

    public EmbeddedKafkaBroker zkConnectionTimeout(int timeoutMs) {
        return warnIfSet("zkConnectionTimeout", timeoutMs, DEFAULT_TIMEOUT_MS);
    }

    public EmbeddedKafkaBroker zkSessionTimeout(int timeoutMs) {
        return warnIfSet("zkSessionTimeout", timeoutMs, DEFAULT_TIMEOUT_MS);
    }

    /** Spring also passes the defaults of its annotation. */
    private EmbeddedKafkaBroker warnIfSet(String attribute, int value, int defaultValue) {
        if (value != defaultValue) {
            warn(attribute + " has no effect, because Ottla has no ZooKeeper.");
        }
        return this;
    }
}
