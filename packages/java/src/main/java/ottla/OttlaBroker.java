package ottla;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** A running broker or cluster, on free ports and with temporary data. It ends when it is closed, or with the JVM. */
public final class OttlaBroker implements Faults, AutoCloseable {
    private static final Duration START_TIMEOUT = Duration.ofSeconds(60);

    private final BrokerProcess process;
    private final boolean isCluster;

    private OttlaBroker(BrokerProcess process, boolean isCluster) {
        this.process = process;
        this.isCluster = isCluster;
    }

    public static Builder builder() {
        return new Builder();
    }

    /** The value for {@code bootstrap.servers}. */
    public String bootstrapServers() {
        return process.addresses().getString("bootstrap_servers");
    }

    /** The value for {@code schema.registry.url}. In a cluster, it is that of node 1. */
    public String schemaRegistryUrl() {
        String url = process.addresses().getString("schema_registry");
        if (url == null) {
            throw new IllegalStateException("The schema registry is off: use withSchemaRegistry(), or schemaRegistry = true in @EmbeddedOttla.");
        }
        return url;
    }

    @Override
    public String url() {
        if (!hasFaults()) {
            throw new IllegalStateException("Failures on demand are off: ottla.faults.enable is false.");
        }
        return "http://" + process.addresses().getString("control");
    }

    /** For test frameworks: lets paused and killed nodes run again, and forgets the recent requests. */
    public void beforeTest() {
        if (!hasFaults()) {
            return;
        }
        if (isCluster) {
            List<Node> nodes = nodes();
            nodes.stream().filter(node -> node.state().equals("paused")).forEach(node -> resumeNode(node.id()));
            // All at once, because a node serves only when most of the nodes run.
            nodes.stream().filter(node -> node.state().equals("stopped"))
                    .map(node -> CompletableFuture.runAsync(() -> restartNode(node.id()), task -> new Thread(task).start()))
                    .toList().forEach(CompletableFuture::join);
        }
        clearRequests();
    }

    /** For test frameworks: removes the rules. */
    public void afterTest() {
        if (hasFaults()) {
            clearRules();
        }
    }

    /** Stops all nodes, and removes their data. */
    @Override
    public void close() {
        process.stop();
    }

    private boolean hasFaults() {
        return process.addresses().get("control") != null;
    }

    /** What to start: by default one broker without topics. */
    public static final class Builder {
        private final Map<String, Object> settings = new LinkedHashMap<>(Map.of("ottla.faults.enable", true, "group.initial.rebalance.delay.ms", 0));
        private final List<String> topics = new ArrayList<>();
        private List<String> subcommand = List.of();
        private boolean schemaRegistry;

        private Builder() {}

        /** A cluster, whose node ids begin with 1. Topics have up to three replicas by default, and each node has all rules. */
        public Builder cluster(int nodes) {
            subcommand = List.of("cluster", "--nodes=" + nodes);
            return this;
        }

        /** Adds a setting of the broker, such as {@code num.partitions}. */
        public Builder with(String key, Object value) {
            settings.put(key, value);
            return this;
        }

        /** Adds topics that exist from the start, such as {@code "payments"}, or {@code "orders:3"} with three partitions. */
        public Builder withTopics(String... topics) {
            this.topics.addAll(List.of(topics));
            return this;
        }

        /** Serves a schema registry at {@link OttlaBroker#schemaRegistryUrl}. */
        public Builder withSchemaRegistry() {
            schemaRegistry = true;
            return this;
        }

        /** Returns when clients can connect. If the start fails, an {@link UncheckedIOException} has the broker's reason. */
        public OttlaBroker start() {
            Map<String, Object> overrides = new LinkedHashMap<>(settings);
            for (String topic : topics) {
                overrides.merge("ottla.create.topics", topic, (earlier, next) -> earlier + "," + next);
            }
            try {
                List<String> command = new ArrayList<>(List.of(Binary.find()));
                command.addAll(subcommand);
                // The input is closed when the JVM ends, so the broker does not outlive a test that is killed.
                command.addAll(List.of("--port=0", "--temporary", "--json", "--stop-with-stdin"));
                if (schemaRegistry) {
                    command.add("--schema-registry");
                }
                overrides.forEach((key, value) -> command.add("--override=" + key + "=" + value));
                BrokerProcess process = BrokerProcess.start(command, START_TIMEOUT);
                process.logWarnings();
                return new OttlaBroker(process, !subcommand.isEmpty());
            } catch (IOException error) {
                throw new UncheckedIOException(error.getMessage(), error);
            }
        }
    }
}
