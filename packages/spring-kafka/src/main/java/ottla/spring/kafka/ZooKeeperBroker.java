package ottla.spring.kafka;

import java.util.Arrays;
import java.util.concurrent.atomic.AtomicBoolean;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.core.BrokerAddress;

/** What runs in place of {@code EmbeddedKafkaZKBroker}, the default of Spring Boot 3. Public only for that stand-in. */
public class ZooKeeperBroker extends KraftBroker {
    private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();

    protected ZooKeeperBroker(int count) {
        this(count, false);
    }

    protected ZooKeeperBroker(int count, boolean controlledShutdown, String... topics) {
        this(count, controlledShutdown, 2, topics);
    }

    @SuppressWarnings("this-escape")
    protected ZooKeeperBroker(int count, boolean controlledShutdown, int partitions, String... topics) {
        super(count, partitions, topics);
        brokerProperty("controlled.shutdown.enable", controlledShutdown);
        brokerProperty("default.replication.factor", count);
        if (!HAS_WARNED.getAndSet(true)) {
            System.getLogger("ottla").log(System.Logger.Level.WARNING,
                    "Ottla has no ZooKeeper: kraft = false, zookeeperPort, zkConnectionTimeout and zkSessionTimeout have no effect.");
        }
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
        return this;
    }

    public EmbeddedKafkaBroker zkConnectionTimeout(int timeoutMs) {
        return this;
    }

    public EmbeddedKafkaBroker zkSessionTimeout(int timeoutMs) {
        return this;
    }
}
