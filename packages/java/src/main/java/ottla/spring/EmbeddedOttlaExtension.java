package ottla.spring;

import java.util.Arrays;
import java.util.Optional;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/** Runs the broker of {@link EmbeddedOttla} for a class without a Spring context. Its beans are parameters, and its properties the JVM's. */
final class EmbeddedOttlaExtension implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback, ParameterResolver {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(EmbeddedOttlaExtension.class);

    @Override
    public void beforeAll(ExtensionContext context) {
        started(context);
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        started(context).ifPresent(started -> started.broker().beforeTest());
    }

    @Override
    public void afterEach(ExtensionContext context) {
        started(context).ifPresent(started -> started.broker().afterTest(context.getExecutionException().orElse(null)));
    }

    @Override
    public void afterAll(ExtensionContext context) {
        // This removes nothing from the store of an enclosing class.
        annotation(context).map(annotation -> context.getStore(NAMESPACE).remove(annotation, AnnotatedBroker.class)).ifPresent(started -> {
            try (var broker = started.broker()) {
                started.properties().forEach(System.getProperties()::remove);
                context.getExecutionException().ifPresent(broker::afterTest);
            }
        });
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return resolveParameter(parameter, context) != null;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        // Not for a wider type such as Object, which is meant for the arguments of a parameterized test.
        return type.getName().startsWith("java.") ? null
                : started(context).flatMap(started -> started.beans().values().stream().filter(type::isInstance).findFirst()).orElse(null);
    }

    /** Starts it on first use, because JUnit can call a constructor before {@link #beforeAll}. Nested classes find it in the store. */
    private static Optional<AnnotatedBroker> started(ExtensionContext context) {
        return annotation(context).map(annotation -> context.getStore(NAMESPACE).getOrComputeIfAbsent(annotation, key -> {
            AnnotatedBroker started = AnnotatedBroker.start(annotation, new StandardEnvironment()::resolvePlaceholders);
            System.getProperties().putAll(started.properties());
            return started;
        }, AnnotatedBroker.class));
    }

    /** Empty if Spring starts the broker. */
    private static Optional<EmbeddedOttla> annotation(ExtensionContext context) {
        for (var each = Optional.of(context); each.isPresent(); each = each.get().getParent()) {
            if (AnnotationSupport.findRepeatableAnnotations(each.get().getTestClass(), ExtendWith.class).stream()
                    .flatMap(extensions -> Arrays.stream(extensions.value())).anyMatch(SpringExtension.class::isAssignableFrom)) {
                return Optional.empty();
            }
        }
        return context.getTestClass().map(type -> TestContextAnnotationUtils.findMergedAnnotation(type, EmbeddedOttla.class));
    }
}
