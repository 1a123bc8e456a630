package ottla;

import com.grack.nanojson.JsonObject;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Base64;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;

/** A running broker or cluster, on free ports and with temporary data. It ends when it is closed, or with the JVM. */
public final class OttlaBroker implements Faults, Waits, AutoCloseable {
    private static final Duration START_TIMEOUT = Duration.ofSeconds(60);
    /** How JUnit 5, JUnit 4 and TestNG abort a test. By name, because a project has only some of them. */
    private static final Set<String> ABORTS =
            Set.of("org.opentest4j.TestAbortedException", "org.junit.internal.AssumptionViolatedException", "org.testng.SkipException");

    private final BrokerProcess process;
    private final ClassPathSeeds seeds;
    private final boolean isCluster;
    private final String authorization;
    private final TestWindow window;
    private final TestMarks marks = new TestMarks();
    /** Null until the broker is closed. */
    private volatile String finalReport;
    private volatile boolean mayHaveRules;

    private OttlaBroker(BrokerProcess process, ClassPathSeeds seeds, boolean isCluster, String authorization) {
        this.process = process;
        this.seeds = seeds;
        this.isCluster = isCluster;
        this.authorization = authorization;
        this.window = new TestWindow(process, authorization);
    }

    public static Builder builder() {
        return new Builder();
    }

    /** Why this computer has no binary to start. Empty if it has one. On Windows, which can block it, the first call tries a start. */
    public static Optional<String> whyUnavailable() {
        Optional<String> missing = Binary.whyMissing();
        return Windows.IS_CURRENT ? missing.or(TrialStart::failure) : missing;
    }

    /** The same for a {@link Builder#cluster}, which Windows never has. */
    public static Optional<String> whyClusterUnavailable() {
        return Windows.IS_CURRENT ? Optional.of("A cluster of Ottla is not available on Windows.") : whyUnavailable();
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

    /** True if a registry was asked for, or the seed has schemas. */
    public boolean hasSchemaRegistry() {
        return process.addresses().getString("schema_registry") != null;
    }

    /** The listener of {@link Builder#withSaslSsl}, and the settings of its clients. */
    public SaslSsl saslSsl() {
        var listener = process.addresses().getObject("sasl_ssl");
        if (listener == null) {
            throw new IllegalStateException("SASL_SSL is off: use withSaslSsl(), or saslSsl in @EmbeddedOttla.");
        }
        return SaslSsl.parse(listener);
    }

    @Override
    public String url() {
        if (!hasFaults()) {
            throw new IllegalStateException("Fault injection is off: ottla.faults.enable is false.");
        }
        return "http://" + process.addresses().getString("control");
    }

    @Override
    public String authorization() {
        return authorization;
    }

    /** The hints since the previous test ended, or else since the start. */
    public List<Hint> hints() {
        return window.hints();
    }

    /** What the broker has seen in that time, as a failed test shows it. The text is for people, and can change. */
    public String report() {
        return isClosed() ? finalReport : window.report();
    }

    @Override
    public void awaitAssignment(String group, int members, String topic, Duration timeout) throws InterruptedException {
        window.await("assigned?group=" + encode(group) + "&members=" + members + topicParameter(topic), timeout);
    }

    @Override
    public void awaitCommit(String group, String topic, Duration timeout) throws InterruptedException {
        window.await("committed?group=" + encode(group) + topicParameter(topic), timeout);
    }

    @Override
    public void awaitRecords(String topic, long count, Duration timeout) throws InterruptedException {
        window.await("records?topic=" + encode(topic) + "&count=" + count, timeout);
    }

    @Override
    public void awaitRecordsInThisTest(String topic, long count, Duration timeout) throws InterruptedException {
        Optional<String> mark = marks.ofTest(topic);
        if (mark.isPresent()) {
            awaitRecordsAfter(topic, count, mark.get(), timeout);
        } else {
            awaitRecords(topic, count, timeout);
        }
    }

    @Override
    public List<TopicRecord> records(RecordQuery query) throws InterruptedException {
        if (query.isInThisTest && query.parameters.containsKey("after")) {
            throw new IllegalArgumentException("Use either inThisTest() or after().");
        }
        RecordQuery marked = query.isInThisTest ? marks.ofTest(query.parameters.get("topic")).map(query::after).orElse(query) : query;
        String path = marked.parameters.entrySet().stream().map(each -> each.getKey() + "=" + encode(each.getValue()))
                .collect(Collectors.joining("&", "matches?", ""));
        JsonObject response = window.await(path, query.timeout);
        response.getArray("notes").forEach(note -> System.getLogger("ottla").log(System.Logger.Level.INFO, note.toString()));
        return response.getArray("records").stream().map(JsonObject.class::cast).map(TopicRecord::parse).toList();
    }

    @Override
    public String mark(String topic) {
        return window.client().send("GET", "/wait/mark?topic=" + encode(topic), null, ControlClient.TIMEOUT_MS).getString("mark");
    }

    @Override
    public void awaitRecordsAfter(String topic, long count, String mark, Duration timeout) throws InterruptedException {
        window.await("records?topic=" + encode(topic) + "&count=" + count + "&after=" + encode(mark), timeout);
    }

    /** For test frameworks: lets paused and killed nodes run again, forgets the recent requests, and marks where the topics end. */
    public void beforeTest() {
        window.hold();
        if (hasFaults()) {
            restore();
        }
        marks.beginTest(window::client);
    }

    private void restore() {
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

    /** For test frameworks, after a test has passed: removes the rules, and fails if one never fired. */
    public void afterTest() {
        afterTest(null);
    }

    /** For test frameworks: adds what the broker saw during the test to its {@code failure}, which can be null, and removes the rules. */
    public void afterTest(Throwable failure) {
        boolean hasFailed = failure != null && !isAbort(failure.getClass());
        if (hasFailed) {
            explain(failure);
        }
        try {
            if (hasFaults() && !isClosed()) {
                clearRules();
            }
        } catch (AssertionError unfired) {
            // A test that has failed or was aborted may have ended before its rule could fire.
            if (failure == null) {
                explain(unfired);
                throw unfired;
            }
        } catch (RuntimeException error) {
            // Otherwise the test's own failure matters more, and its report names a broker that has died.
            if (!hasFailed) {
                explain(error);
                throw error;
            }
        } finally {
            marks.endTest();
            beginWindow();
        }
    }

    @Override
    public RuleBuilder on(String api) {
        mayHaveRules = true;
        return Faults.super.on(api);
    }

    /** Stops all nodes, and removes their data. Fails the test if a rule is left that never fired. */
    @Override
    public void close() {
        try {
            // A test can still fail after it has closed its broker.
            boolean hasRules = mayHaveRules && !isClosed();
            finalReport = report();
            if (hasRules) {
                clearRules();
            }
        } catch (FaultException | UncheckedIOException unavailable) {
            // A broker that has died, or that refuses the test, has none of its rules.
        } finally {
            process.stop();
            seeds.close();
        }
    }

    private boolean isClosed() {
        return finalReport != null;
    }

    private void explain(Throwable failure) {
        if (!WaitTimeoutError.hasCaused(failure, window)) {
            failure.addSuppressed(new BrokerReport("What Ottla at " + bootstrapServers() + " saw during this test:\n" + report()));
        }
    }

    private static String topicParameter(String topic) {
        return topic == null ? "" : "&topic=" + encode(topic);
    }

    private static String encode(String value) {
        return URLEncoder.encode(value, StandardCharsets.UTF_8);
    }

    private void beginWindow() {
        try {
            window.begin();
        } catch (IOException closed) {
            // A later test must not get the report of this one.
            finalReport = "The broker was closed in an earlier test.";
        }
    }

    private static boolean isAbort(Class<?> type) {
        return type != null && (ABORTS.contains(type.getName()) || isAbort(type.getSuperclass()));
    }

    private boolean hasFaults() {
        return process.addresses().get("control") != null;
    }

    /** What to start: by default one broker without topics. */
    public static final class Builder {
        private static final String SEED_FLAG = "--seed";
        private static final String SEED_SETTING = "ottla.seed.dir";

        private final Map<String, Object> settings = new LinkedHashMap<>(Map.of("ottla.faults.enable", true));
        private final List<String> topics = new ArrayList<>();
        private final Map<String, String> flags = new LinkedHashMap<>();
        private List<String> subcommand = List.of();
        private boolean schemaRegistry;
        private boolean ignoresUnknownSettings;
        private int port;
        private int localhostPort;
        private String authorization;

        private Builder() {}

        /** A cluster, whose node ids begin with 1. Topics have up to three replicas by default, and each node has all rules. */
        public Builder cluster(int nodes) {
            return cluster(nodes, 0);
        }

        /** The same on consecutive ports, or with 0 on free ones. The controllers' ports are 1000 higher. */
        public Builder cluster(int nodes, int firstPort) {
            subcommand = List.of("cluster", "--nodes=" + nodes);
            port = firstPort;
            return this;
        }

        /** Adds a setting of the broker, such as {@code num.partitions}. */
        public Builder with(String key, Object value) {
            settings.put(key, value);
            return this;
        }

        /** Only warns about a setting that looks mistyped, as Kafka does. Tests that were written for {@code @EmbeddedKafka} rely on that. */
        public Builder ignoringUnknownSettings() {
            ignoresUnknownSettings = true;
            return this;
        }

        /** Adds topics that exist from the start, such as {@code "payments"}, or {@code "orders:3"} with three partitions. */
        public Builder withTopics(String... topics) {
            this.topics.addAll(List.of(topics));
            return this;
        }

        /** Shortens Kafka's timers, as {@code ottla --dev} does. Settings take precedence. */
        public Builder withDev() {
            settings.putIfAbsent("ottla.dev.enable", true);
            return this;
        }

        /** Serves clients at localhost:PORT; in a cluster, node 1 does. All other ports are free ones. The start fails if it is in use. */
        public Builder withPort(int port) {
            localhostPort = port;
            return this;
        }

        /** Starts with the topics, schemas and records of this folder, as {@code ottla --seed} does. */
        public Builder withSeed(Path folder) {
            return withSeed(folder.toString());
        }

        /** The same for a path, or for a folder on the class path, also in a jar: {@code "classpath:kafka"}. */
        public Builder withSeed(String folder) {
            flags.put(SEED_FLAG, folder);
            return this;
        }

        /** Adds a listener with SASL_SSL for {@code "USER:PASSWORD"}: see {@link OttlaBroker#saslSsl}. A cluster refuses it. */
        public Builder withSaslSsl(String login) {
            flags.put("--sasl-ssl", login);
            return this;
        }

        /** Serves a schema registry at {@link OttlaBroker#schemaRegistryUrl}. */
        public Builder withSchemaRegistry() {
            schemaRegistry = true;
            return this;
        }

        /** On a secured broker, logs in for failures on demand and for hints: as a user of PLAIN or SCRAM who is in {@code super.users}. */
        public Builder withLogin(String user, String password) {
            authorization = "Basic " + Base64.getEncoder().encodeToString((user + ":" + password).getBytes(StandardCharsets.UTF_8));
            return this;
        }

        /** The same with a token of OAuth. */
        public Builder withToken(String token) {
            // The JDK's own refusal would quote the token.
            if (!token.matches("\\p{Graph}+")) {
                throw new IllegalArgumentException("The token must be printable ASCII, without blanks and line breaks.");
            }
            authorization = "Bearer " + token;
            return this;
        }

        /** Returns when clients can connect. If the start fails, an {@link UncheckedIOException} has the broker's reason. */
        public OttlaBroker start() {
            if (port != 0 && localhostPort != 0) {
                throw new IllegalArgumentException("Give the port to cluster() or to withPort(), not to both.");
            }
            Map<String, Object> overrides = new LinkedHashMap<>(settings);
            // As an override, this default would take precedence over that of dev mode.
            if (!Boolean.parseBoolean(String.valueOf(settings.get("ottla.dev.enable")).strip())) {
                overrides.putIfAbsent("group.initial.rebalance.delay.ms", 0);
            }
            for (String topic : topics) {
                // After a single comma, a topic named "delete" could continue a cleanup policy.
                overrides.merge("ottla.create.topics", topic, (earlier, next) -> earlier + ",," + next);
            }
            var seeds = new ClassPathSeeds();
            try {
                Map<String, String> given = new LinkedHashMap<>(flags);
                if (flags.containsKey(SEED_FLAG)) {
                    given.put(SEED_FLAG, seeds.folder(flags.get(SEED_FLAG)));
                }
                if (settings.containsKey(SEED_SETTING)) {
                    overrides.put(SEED_SETTING, seeds.folder(String.valueOf(settings.get(SEED_SETTING))));
                }
                List<String> command = new ArrayList<>(List.of(Binary.find()));
                command.addAll(subcommand);
                command.add("--port=" + port);
                if (localhostPort != 0) {
                    command.add("--localhost-port=" + localhostPort);
                }
                // The input is closed when the JVM ends, so the broker does not outlive a test that is killed.
                command.addAll(List.of("--temporary", "--json", "--stop-with-stdin"));
                if (schemaRegistry) {
                    command.add("--schema-registry");
                }
                if (ignoresUnknownSettings) {
                    command.add("--ignore-unknown-settings");
                }
                given.forEach((flag, value) -> command.add(flag + "=" + value));
                overrides.forEach((key, value) -> command.add("--override=" + key + "=" + value));
                BrokerProcess process = BrokerProcess.start(command, START_TIMEOUT);
                process.logWarnings();
                return new OttlaBroker(process, seeds, !subcommand.isEmpty(), authorization);
            } catch (IOException error) {
                seeds.close();
                throw new UncheckedIOException(error.getMessage(), error);
            }
        }
    }
}
