package ottla.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Beside {@code @SpringBootTest}: starts a broker with the application context, and sets {@code spring.kafka.bootstrap-servers}.
 *
 * <p>The bean {@link ottla.OttlaBroker} makes it fail on demand; rules end with their test. Classes that share a context share its broker.
 * With spring-kafka-test, there is also an {@code EmbeddedKafkaBroker}. In a class without a context, both are parameters for JUnit.
 *
 * <p>The attributes from {@link #value} on are those of {@code @EmbeddedKafka}.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.TYPE)
@ExtendWith(EmbeddedOttlaExtension.class)
public @interface EmbeddedOttla {
    /** Topics that exist from the start, such as {@code "payments"}, or {@code "orders:3"} with three partitions. Can have placeholders. */
    String[] topics() default {};

    /** Settings of the broker, such as {@code "num.partitions=3"}. */
    String[] settings() default {};

    /** More than one node is a cluster. */
    int nodes() default 1;

    /** Shortens Kafka's timers, as {@code ottla --dev} does. Settings take precedence. */
    boolean dev() default false;

    /** Serves clients at localhost:PORT; in a cluster, node 1 does. Unlike with {@link #ports}, the other nodes have free ports. */
    int port() default 0;

    /** A folder with topics, schemas and records to start with: a path, or {@code "classpath:kafka"}. Can have placeholders. */
    String seed() default "";

    /** {@code "USER:PASSWORD"}. Adds a listener with SASL_SSL, and sets Spring's properties for it. Can have placeholders. */
    String saslSsl() default "";

    /** Serves a schema registry, and sets {@code spring.kafka.properties.schema.registry.url}. */
    boolean schemaRegistry() default false;

    /** {@code "USER:PASSWORD"} of a super user, for a secured broker. Can have placeholders. */
    String login() default "";

    /** The same as a token of OAuth. */
    String token() default "";

    /** The same as {@link #nodes}. */
    int value() default 1;

    /** The same as {@link #nodes}. */
    int count() default 1;

    /** Of the topics that name no number, and the default of {@code num.partitions}. Without it that is 1, where {@code @EmbeddedKafka} has 2. */
    int partitions() default 0;

    /** One for each node, and consecutive. 0 is a free one. */
    int[] ports() default {0};

    /** Settings as lines of a properties file, with placeholders. {@link #settings} take precedence. */
    String[] brokerProperties() default {};

    /** A resource with more of them, which have the lowest precedence. */
    String brokerPropertiesLocation() default "";

    /** The property that gets the addresses, beside {@code spring.embedded.kafka.brokers}. */
    String bootstrapServersProperty() default "spring.kafka.bootstrap-servers";

    /** Seconds that {@code EmbeddedKafkaBroker} waits for new topics. */
    int adminTimeout() default 10;

    /** Sets {@code controlled.shutdown.enable}. */
    boolean controlledShutdown() default true;

    /** There is no ZooKeeper: {@code false} only gives a warning. */
    boolean kraft() default true;
}
