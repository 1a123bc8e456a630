package ottla.spring;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;
import ottla.OttlaBroker;

/** Adds the broker of {@link EmbeddedOttla} to a test's context. Only Spring loads this class, through spring.factories. */
final class OttlaContextCustomizerFactory implements ContextCustomizerFactory {
    static final String BEAN = "embeddedOttla";

    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> attributes) {
        EmbeddedOttla annotation = TestContextAnnotationUtils.findMergedAnnotation(testClass, EmbeddedOttla.class);
        return annotation == null ? null : new Customizer(annotation);
    }

    /** A record, because Spring reuses a context only if its customizers are equal. */
    private record Customizer(EmbeddedOttla annotation) implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
            OttlaBroker broker = start();
            var beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
            beans.registerSingleton(BEAN, broker);
            // Registered first, it is destroyed last: after the application's clients.
            beans.registerDisposableBean(BEAN, broker::close);
            Map<String, Object> properties = new HashMap<>(Map.of("spring.kafka.bootstrap-servers", broker.bootstrapServers()));
            if (annotation.schemaRegistry()) {
                properties.put("spring.kafka.properties.schema.registry.url", broker.schemaRegistryUrl());
            }
            context.getEnvironment().getPropertySources().addFirst(new MapPropertySource(BEAN, properties));
        }

        private OttlaBroker start() {
            OttlaBroker.Builder builder = OttlaBroker.builder().withTopics(annotation.topics());
            if (annotation.nodes() != 1) {
                builder.cluster(annotation.nodes());
            }
            if (annotation.schemaRegistry()) {
                builder.withSchemaRegistry();
            }
            for (String setting : annotation.settings()) {
                String[] parts = setting.split("=", 2);
                if (parts.length != 2) {
                    throw new IllegalArgumentException("@EmbeddedOttla: the setting \"" + setting + "\" is not KEY=VALUE");
                }
                builder.with(parts[0].strip(), parts[1].strip());
            }
            return builder.start();
        }
    }
}
