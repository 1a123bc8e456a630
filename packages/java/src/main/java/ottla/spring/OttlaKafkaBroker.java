package ottla.spring;

import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Function;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.util.Assert;
import ottla.OttlaBroker;

/** Spring's {@link EmbeddedKafkaBroker} on Ottla. It has the public methods of {@code EmbeddedKafkaKraftBroker}, except for its server. */
public class OttlaKafkaBroker implements EmbeddedKafkaBroker {
    private static final Duration ASSIGNMENT_TIMEOUT = Duration.ofSeconds(60);

    private final int count;
    private final int partitions;
    private final Set<String> topics = new LinkedHashSet<>();
    private final Map<String, Object> brokerProperties = new HashMap<>();
    private int[] kafkaPorts = {0};
    private String brokerListProperty = "spring.kafka.bootstrap-servers";
    private Duration adminTimeout = Duration.ofSeconds(DEFAULT_ADMIN_TIMEOUT);
    private volatile OttlaBroker broker;
    private String addresses;

    /** {@link #afterPropertiesSet} starts it, without failures on demand. {@code topics} can be null. */
    protected OttlaKafkaBroker(int count, int partitions, String... topics) {
        this.count = count;
        this.partitions = partitions;
        this.topics.addAll(topics == null ? List.of() : List.of(topics));
    }

    /** For the running broker of {@link EmbeddedOttla}, whose topics can have the form NAME:PARTITIONS. */
    OttlaKafkaBroker(OttlaBroker broker, int partitions, String[] topics, int adminTimeout) {
        this(broker.bootstrapServers().split(",").length, partitions, Arrays.stream(topics).map(topic -> topic.split(":")[0]).toArray(String[]::new));
        this.broker = broker;
        this.addresses = broker.bootstrapServers();
        this.adminTimeout = Duration.ofSeconds(adminTimeout);
    }

    /** The broker behind {@code @EmbeddedKafka}, for its waits and its report. Fails where Kafka runs. */
    public static OttlaBroker ottlaOf(EmbeddedKafkaBroker embedded) {
        if (!(embedded instanceof OttlaKafkaBroker replaced)) {
            throw new IllegalStateException("This test needs Ottla, but the embedded Kafka runs. "
                    + OttlaBroker.whyUnavailable().orElse("ottla-spring-kafka is missing or switched off."));
        }
        if (replaced.count > 1) {
            OttlaBroker.whyClusterUnavailable().ifPresent(reason -> {
                throw new IllegalStateException("This test needs Ottla, but the embedded Kafka runs. " + reason);
            });
        }
        Assert.state(replaced.broker != null, BROKER_NEEDED);
        return replaced.broker;
    }

    /** Null before the start, and where Kafka runs. */
    public OttlaBroker ottla() {
        return broker;
    }

    @Override
    public synchronized void afterPropertiesSet() {
        if (broker != null) {
            return;
        }
        broker = startOttla(kafkaPorts, brokerProperties);
        addresses = broker.bootstrapServers().replace(LOOPBACK, host());
        System.setProperty(SPRING_EMBEDDED_KAFKA_BROKERS, addresses);
        String property = brokerListProperty != null ? brokerListProperty : System.getProperty(BROKER_LIST_PROPERTY);
        if (property != null) {
            System.setProperty(property, addresses);
        }
    }

    /** Starts it with the ports and properties of the test. Protected only for ottla-spring-kafka. */
    protected OttlaBroker startOttla(int[] ports, Map<String, Object> properties) {
        // The defaults of Kafka, where those of a local cluster differ.
        Map<String, Object> settings = new HashMap<>(Map.of("ottla.faults.enable", false, "num.partitions", partitions,
                "default.replication.factor", 1, "min.insync.replicas", 1, "offsets.topic.replication.factor", count));
        if (count == 1 && !properties.containsKey("broker.id")) {
            settings.put("node.id", 0);
        }
        settings.putAll(properties);
        String[] atStart = topics.stream().map(topic -> topic + ":" + partitions + ":" + count).toArray(String[]::new);
        return KafkaSettings.builder(count, ports, settings).ignoringUnknownSettings().withTopics(atStart).start();
    }

    /** How the addresses name this computer. */
    protected String host() {
        return "localhost";
    }

    @Override
    public void destroy() {
        if (broker != null) {
            broker.close();
        }
    }

    @Override
    public EmbeddedKafkaBroker kafkaPorts(int... ports) {
        kafkaPorts = ports.clone();
        return warnIfStarted("kafkaPorts");
    }

    @Override
    public EmbeddedKafkaBroker brokerProperties(Map<String, String> properties) {
        brokerProperties.putAll(properties);
        return warnIfStarted("brokerProperties");
    }

    public EmbeddedKafkaBroker brokerProperty(String key, Object value) {
        brokerProperties.put(key, value);
        return warnIfStarted("brokerProperty");
    }

    @Override
    public EmbeddedKafkaBroker brokerListProperty(String property) {
        brokerListProperty = property;
        return warnIfStarted("brokerListProperty");
    }

    @Override
    public EmbeddedKafkaBroker adminTimeout(int seconds) {
        adminTimeout = Duration.ofSeconds(seconds);
        return this;
    }

    public void setAdminTimeout(int seconds) {
        adminTimeout(seconds);
    }

    @Override
    public String getBrokersAsString() {
        Assert.notNull(broker, BROKER_NEEDED);
        return addresses;
    }

    @Override
    public Set<String> getTopics() {
        return new LinkedHashSet<>(topics);
    }

    @Override
    public int getPartitionsPerTopic() {
        return partitions;
    }

    public void doWithAdmin(java.util.function.Consumer<AdminClient> callback) {
        doWithAdminFunction(admin -> {
            callback.accept(admin);
            return null;
        });
    }

    public <T> T doWithAdminFunction(Function<AdminClient, T> callback) {
        try (AdminClient admin = AdminClient.create(Map.of("bootstrap.servers", getBrokersAsString()))) {
            return callback.apply(admin);
        }
    }

    @Override
    public void addTopics(String... names) {
        throwFirst(addTopicsWithResults(names));
    }

    @Override
    public void addTopics(NewTopic... added) {
        throwFirst(addTopicsWithResults(added));
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(String... names) {
        return create(Arrays.stream(names).distinct().map(name -> new NewTopic(name, partitions, (short) count)).toList());
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(NewTopic... added) {
        // Spring refuses these two itself, and tests expect its type of exception.
        for (NewTopic topic : added) {
            Assert.isTrue(!topics.contains(topic.name()), () -> "topic already exists: " + topic);
            Assert.isTrue(topic.replicationFactor() <= count, () -> "The replication factor exceeds the " + count + " embedded brokers: " + topic);
        }
        return create(List.of(added));
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) {
        consumeFromAllEmbeddedTopics(consumer, false);
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topics.toArray(String[]::new));
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
        consumeFromEmbeddedTopics(consumer, false, topic);
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
    }

    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... names) {
        consumeFromEmbeddedTopics(consumer, false, names);
    }

    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd, String... names) {
        Assert.state(topics.containsAll(List.of(names)), () -> "Some of " + List.of(names) + " are not in embedded topic list " + topics);
        // The consumer's own assignment would not tell an empty one from none.
        var assignment = new CompletableFuture<Collection<TopicPartition>>();
        consumer.subscribe(List.of(names), new ConsumerRebalanceListener() {
            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
                assignment.complete(assigned);
            }

            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> revoked) {}
        });
        for (long begun = System.nanoTime(); !assignment.isDone(); consumer.poll(Duration.ofMillis(100))) {
            Assert.state(System.nanoTime() - begun < ASSIGNMENT_TIMEOUT.toNanos(), () -> "The consumer has got no assignment for " + List.of(names));
        }
        if (seekToEnd) {
            consumer.seekToEnd(assignment.join());
            // A seek is lazy, and would also skip what the test sends before its next poll.
            assignment.join().forEach(consumer::position);
        } else {
            consumer.seekToBeginning(assignment.join());
        }
    }

    /** The error for each topic, or null. */
    private Map<String, Exception> create(List<NewTopic> added) {
        Map<String, Exception> errors = new HashMap<>();
        doWithAdmin(admin -> admin.createTopics(added).values().forEach((name, created) -> {
            topics.add(name);
            errors.put(name, null);
            try {
                created.get(adminTimeout.toMillis(), TimeUnit.MILLISECONDS);
            } catch (ExecutionException | TimeoutException error) {
                errors.put(name, error);
            } catch (InterruptedException error) {
                Thread.currentThread().interrupt();
                errors.put(name, error);
            }
        }));
        return errors;
    }

    private static void throwFirst(Map<String, Exception> errors) {
        errors.values().stream().filter(Objects::nonNull).findFirst().ifPresent(error -> {
            throw new KafkaException(error);
        });
    }

    private EmbeddedKafkaBroker warnIfStarted(String method) {
        if (broker != null) {
            KafkaSettings.warn(method + "() has no effect, because the broker runs already.");
        }
        return this;
    }
}
