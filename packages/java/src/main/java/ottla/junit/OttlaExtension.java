package ottla.junit;

import java.lang.reflect.Modifier;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.platform.commons.support.AnnotationSupport;
import org.junit.platform.commons.support.ReflectionSupport;
import ottla.Faults;
import ottla.Hint;
import ottla.OttlaBroker;
import ottla.RecordQuery;
import ottla.SaslSsl;
import ottla.TopicRecord;
import ottla.Waits;

/**
 * Runs a broker for the tests of a class, and makes it fail on demand. Register it in a static field with {@code @RegisterExtension}.
 *
 * <p>Each test begins without recent requests and with all nodes running, and its rules end with it. If it fails, its exception gets
 * what the broker saw. Classes can run in parallel; the tests of one class share their broker, so those that make it fail cannot.
 *
 * <p>Spring test classes that inherit the field share one broker, as they share the cached context that has its address.
 */
public final class OttlaExtension implements Faults, Waits, BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback {
    private final OttlaBroker.Builder builder = OttlaBroker.builder();
    /** The class, and those that are nested in it and run now. */
    private int classes;
    private OttlaBroker broker;
    /** A context that Spring has cached has the broker's address, so the broker runs until the JVM ends. */
    private boolean isKept;

    /** One broker. */
    public OttlaExtension() {}

    /** Three nodes with the ids 1 to 3. */
    public static OttlaExtension cluster() {
        return cluster(3);
    }

    /** See {@link OttlaBroker.Builder#cluster}. */
    public static OttlaExtension cluster(int nodes) {
        OttlaExtension extension = new OttlaExtension();
        extension.builder.cluster(nodes);
        return extension;
    }

    /** Adds a setting of the broker, such as {@code num.partitions}. */
    public OttlaExtension with(String key, Object value) {
        builder().with(key, value);
        return this;
    }

    /** Adds topics that exist from the start, such as {@code "payments"}, or {@code "orders:3"} with three partitions. */
    public OttlaExtension withTopics(String... topics) {
        builder().withTopics(topics);
        return this;
    }

    /** See {@link OttlaBroker.Builder#withDev}. */
    public OttlaExtension withDev() {
        builder().withDev();
        return this;
    }

    /** See {@link OttlaBroker.Builder#withPort}. */
    public OttlaExtension withPort(int port) {
        builder().withPort(port);
        return this;
    }

    /** See {@link OttlaBroker.Builder#withSeed(String)}. */
    public OttlaExtension withSeed(String folder) {
        builder().withSeed(folder);
        return this;
    }

    /** See {@link OttlaBroker.Builder#withSeed(Path)}. */
    public OttlaExtension withSeed(Path folder) {
        builder().withSeed(folder);
        return this;
    }

    /** See {@link OttlaBroker.Builder#withSaslSsl}. */
    public OttlaExtension withSaslSsl(String login) {
        builder().withSaslSsl(login);
        return this;
    }

    /** Serves a schema registry at {@link #schemaRegistryUrl}. */
    public OttlaExtension withSchemaRegistry() {
        builder().withSchemaRegistry();
        return this;
    }

    /** See {@link OttlaBroker.Builder#withLogin}. */
    public OttlaExtension withLogin(String user, String password) {
        builder().withLogin(user, password);
        return this;
    }

    /** See {@link OttlaBroker.Builder#withToken}. */
    public OttlaExtension withToken(String token) {
        builder().withToken(token);
        return this;
    }

    /** See {@link OttlaBroker#hints}. */
    public List<Hint> hints() {
        return broker().hints();
    }

    /** See {@link OttlaBroker#report}. */
    public String report() {
        return broker().report();
    }

    @Override
    public void awaitAssignment(String group, int members, String topic, Duration timeout) throws InterruptedException {
        broker().awaitAssignment(group, members, topic, timeout);
    }

    @Override
    public void awaitCommit(String group, String topic, Duration timeout) throws InterruptedException {
        broker().awaitCommit(group, topic, timeout);
    }

    @Override
    public void awaitRecords(String topic, long count, Duration timeout) throws InterruptedException {
        broker().awaitRecords(topic, count, timeout);
    }

    @Override
    public void awaitRecordsInThisTest(String topic, long count, Duration timeout) throws InterruptedException {
        broker().awaitRecordsInThisTest(topic, count, timeout);
    }

    @Override
    public List<TopicRecord> records(RecordQuery query) throws InterruptedException {
        return broker().records(query);
    }

    @Override
    public String mark(String topic) {
        return broker().mark(topic);
    }

    @Override
    public void awaitRecordsAfter(String topic, long count, String mark, Duration timeout) throws InterruptedException {
        broker().awaitRecordsAfter(topic, count, mark, timeout);
    }

    /** See {@link OttlaBroker#saslSsl}. */
    public SaslSsl saslSsl() {
        return broker().saslSsl();
    }

    /** See {@link OttlaBroker#schemaRegistryUrl}. */
    public String schemaRegistryUrl() {
        return broker().schemaRegistryUrl();
    }

    /** The value for {@code bootstrap.servers}. */
    public String bootstrapServers() {
        return broker().bootstrapServers();
    }

    @Override
    public String url() {
        return broker().url();
    }

    @Override
    public String authorization() {
        return broker().authorization();
    }

    @Override
    public synchronized void beforeAll(ExtensionContext context) {
        classes++;
        context.getStore(ExtensionContext.Namespace.GLOBAL).put(this, true);
        broker();
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        requireBeforeAll();
        broker().beforeTest();
    }

    @Override
    public void afterEach(ExtensionContext context) {
        running().ifPresent(running -> running.afterTest(context.getExecutionException().orElse(null)));
    }

    @Override
    public synchronized void afterAll(ExtensionContext context) {
        // JUnit also calls this without beforeAll, if an earlier extension has failed.
        boolean wasCounted = context.getStore(ExtensionContext.Namespace.GLOBAL).remove(this) != null;
        if (broker != null) {
            context.getExecutionException().ifPresent(broker::afterTest);
        }
        if (wasCounted && --classes == 0) {
            Class<?> testClass = context.getRequiredTestClass();
            isKept |= isInheritedBy(testClass) && CachedContexts.outlive(testClass);
            if (!isKept) {
                stop();
            }
        }
    }

    private boolean isInheritedBy(Class<?> testClass) {
        return AnnotationSupport.findAnnotatedFields(testClass, RegisterExtension.class).stream()
                .filter(field -> field.getDeclaringClass() != testClass && Modifier.isStatic(field.getModifiers()))
                .anyMatch(field -> ReflectionSupport.tryToReadFieldValue(field, null).toOptional().orElse(null) == this);
    }

    /** JUnit calls {@link #beforeAll} only for an extension that outlives a test method. Nothing would stop the broker of another. */
    private synchronized void requireBeforeAll() {
        if (classes == 0) {
            stop();
            throw new IllegalStateException("The broker does not run: register the extension in a static field.");
        }
    }

    private synchronized void stop() {
        running().ifPresent(OttlaBroker::close);
        broker = null;
    }

    private synchronized Optional<OttlaBroker> running() {
        return Optional.ofNullable(broker);
    }

    private synchronized OttlaBroker.Builder builder() {
        if (broker != null) {
            throw new IllegalStateException("The broker runs already: add settings and topics where the extension is created.");
        }
        return builder;
    }

    /** Starts it on first use, because with the life cycle PER_CLASS, JUnit creates the test instance before it calls {@link #beforeAll}. */
    private synchronized OttlaBroker broker() {
        if (broker == null) {
            broker = builder.start();
        }
        return broker;
    }
}
