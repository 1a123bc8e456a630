package ottla.spring;

import java.io.IOException;
import java.io.StringReader;
import java.io.UncheckedIOException;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.function.UnaryOperator;
import java.util.stream.IntStream;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.core.io.support.PropertiesLoaderUtils;
import org.springframework.util.ClassUtils;
import ottla.OttlaBroker;

/** The broker of an {@link EmbeddedOttla}, with its beans by name and the properties for its clients. */
record AnnotatedBroker(OttlaBroker broker, Map<String, Object> beans, Map<String, Object> properties) {
    static final String BEAN = "embeddedOttla";
    static final String BROKERS_PROPERTY = "spring.embedded.kafka.brokers";
    /** In version 3.1 or newer. Without it, {@link OttlaKafkaBroker} cannot be loaded. */
    static final boolean HAS_SPRING_KAFKA_TEST = ClassUtils.isPresent("ottla.spring.OttlaKafkaBroker", AnnotatedBroker.class.getClassLoader());

    static AnnotatedBroker start(EmbeddedOttla annotation, UnaryOperator<String> placeholders) {
        if (annotation.port() != 0 && Arrays.stream(annotation.ports()).anyMatch(port -> port != 0)) {
            throw new IllegalArgumentException("@EmbeddedOttla: set port or ports, not both");
        }
        Properties settings = brokerProperties(annotation, placeholders);
        if (annotation.partitions() != 0) {
            settings.putIfAbsent("num.partitions", String.valueOf(annotation.partitions()));
        }
        String[] topics = Arrays.stream(annotation.topics()).map(placeholders)
                .map(topic -> annotation.partitions() == 0 || topic.contains(":") ? topic : topic + ":" + annotation.partitions()).toArray(String[]::new);
        OttlaBroker.Builder builder = KafkaSettings.builder(nodes(annotation), annotation.ports(), settings).withTopics(topics);
        // Without placeholders, because ${env:NAME} is meant for the broker.
        for (String setting : annotation.settings()) {
            String[] parts = split(setting, "=", "the setting \"" + setting + "\" is not KEY=VALUE");
            builder.with(parts[0].strip(), parts[1].strip());
            settings.put(parts[0].strip(), parts[1].strip());
        }
        builder.withPort(annotation.port());
        if (annotation.dev()) {
            builder.withDev();
        }
        if (annotation.schemaRegistry()) {
            builder.withSchemaRegistry();
        }
        if (!annotation.seed().isEmpty()) {
            builder.withSeed(placeholders.apply(annotation.seed()));
        }
        if (!annotation.saslSsl().isEmpty()) {
            builder.withSaslSsl(placeholders.apply(annotation.saslSsl()));
        }
        if (!annotation.login().isEmpty()) {
            String[] parts = split(placeholders.apply(annotation.login()), ":", "the login is not USER:PASSWORD");
            builder.withLogin(parts[0], parts[1]);
        }
        if (!annotation.token().isEmpty()) {
            builder.withToken(placeholders.apply(annotation.token()));
        }
        if (!annotation.kraft()) {
            KafkaSettings.warn("@EmbeddedOttla: kraft = false has no effect, because Ottla has no ZooKeeper.");
        }
        OttlaBroker broker = builder.start();
        var started = new AnnotatedBroker(broker, new HashMap<>(Map.of(BEAN, broker)), clientProperties(annotation, broker));
        if (HAS_SPRING_KAFKA_TEST) {
            int partitions = annotation.partitions() != 0 ? annotation.partitions() : Integer.parseInt(settings.getProperty("num.partitions", "1").strip());
            started.beans.put("embeddedKafka", new OttlaKafkaBroker(broker, partitions, topics, annotation.adminTimeout()));
        }
        System.setProperty(BROKERS_PROPERTY, broker.bootstrapServers());
        return started;
    }

    private static Map<String, Object> clientProperties(EmbeddedOttla annotation, OttlaBroker broker) {
        Map<String, Object> properties = new HashMap<>(Map.of(BROKERS_PROPERTY, broker.bootstrapServers()));
        Object servers = broker.bootstrapServers();
        if (!annotation.saslSsl().isEmpty()) {
            Properties settings = broker.saslSsl().settings();
            servers = settings.remove("bootstrap.servers");
            // A location replaces that of the application. Kafka would refuse certificates beside it.
            settings.remove("ssl.truststore.certificates");
            settings.put("ssl.truststore.location", broker.saslSsl().truststoreFile().toString());
            // With PEM, Kafka would refuse the application's password.
            settings.put("ssl.truststore.type", "PKCS12");
            settings.forEach((key, value) -> properties.put("spring.kafka.properties." + key, value));
        }
        if (!annotation.bootstrapServersProperty().isBlank()) {
            properties.put(annotation.bootstrapServersProperty(), servers);
        }
        if (broker.hasSchemaRegistry()) {
            properties.put("spring.kafka.properties.schema.registry.url", broker.schemaRegistryUrl());
        }
        return properties;
    }

    private static int nodes(EmbeddedOttla annotation) {
        int[] given = IntStream.of(annotation.nodes(), annotation.count(), annotation.value()).filter(nodes -> nodes != 1).distinct().toArray();
        if (given.length > 1) {
            throw new IllegalArgumentException("@EmbeddedOttla: nodes, count and value are the same attribute, but have " + Arrays.toString(given));
        }
        return given.length == 0 ? 1 : given[0];
    }

    private static Properties brokerProperties(EmbeddedOttla annotation, UnaryOperator<String> placeholders) {
        Properties properties = new Properties();
        if (!annotation.controlledShutdown()) {
            properties.put("controlled.shutdown.enable", "false");
        }
        try {
            if (!annotation.brokerPropertiesLocation().isBlank()) {
                var resource = new DefaultResourceLoader().getResource(placeholders.apply(annotation.brokerPropertiesLocation()));
                PropertiesLoaderUtils.loadProperties(resource).forEach((key, value) -> properties.put(key, placeholders.apply((String) value)));
            }
            properties.load(new StringReader(placeholders.apply(String.join("\n", annotation.brokerProperties()))));
        } catch (IOException error) {
            throw new UncheckedIOException("@EmbeddedOttla: " + error.getMessage(), error);
        }
        return properties;
    }

    private static String[] split(String text, String separator, String problem) {
        if (!text.contains(separator)) {
            throw new IllegalArgumentException("@EmbeddedOttla: " + problem);
        }
        return text.split(separator, 2);
    }
}
