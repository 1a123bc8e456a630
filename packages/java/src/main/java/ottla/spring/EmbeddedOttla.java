package ottla.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Beside {@code @SpringBootTest}: starts a broker with the application context, and sets {@code spring.kafka.bootstrap-servers}.
 *
 * <p>The bean {@link ottla.OttlaBroker} makes it fail on demand; rules end with their test. Classes that share a context share its broker.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.TYPE)
public @interface EmbeddedOttla {
    /** Topics that exist from the start, such as {@code "payments"}, or {@code "orders:3"} with three partitions. */
    String[] topics() default {};

    /** Settings of the broker, such as {@code "num.partitions=3"}. */
    String[] settings() default {};

    /** More than one node is a cluster. */
    int nodes() default 1;

    /** Serves a schema registry, and sets {@code spring.kafka.properties.schema.registry.url}. */
    boolean schemaRegistry() default false;
}
