package ottla.spring;

import java.util.List;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;

/** Adds the broker of {@link EmbeddedOttla} to a test's context. Only Spring loads this class, through spring.factories. */
final class OttlaContextCustomizerFactory implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> attributes) {
        // For each context, because one without a broker can also silence the warnings of later tests.
        FallbackLogHandler.install();
        EmbeddedOttla annotation = TestContextAnnotationUtils.findMergedAnnotation(testClass, EmbeddedOttla.class);
        return annotation == null ? null : new Customizer(annotation);
    }

    /** A record, because Spring reuses a context only if its customizers are equal. */
    private record Customizer(EmbeddedOttla annotation) implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
            AnnotatedBroker started = AnnotatedBroker.start(annotation, context.getEnvironment()::resolvePlaceholders);
            var beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
            // If the class also has @EmbeddedKafka, the name of that bean is taken.
            started.beans().entrySet().stream().filter(bean -> !context.getBeanFactory().containsLocalBean(bean.getKey()))
                    .forEach(bean -> beans.registerSingleton(bean.getKey(), bean.getValue()));
            // Registered first, it is destroyed last: after the application's clients.
            beans.registerDisposableBean(AnnotatedBroker.BEAN, started.broker()::close);
            context.getEnvironment().getPropertySources().addFirst(new MapPropertySource(AnnotatedBroker.BEAN, started.properties()));
        }

        /** Spring prints this when a context fails to load, and the annotation can have credentials. */
        @Override
        public String toString() {
            return "@EmbeddedOttla";
        }
    }
}
