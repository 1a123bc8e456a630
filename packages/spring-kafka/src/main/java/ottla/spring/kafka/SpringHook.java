package ottla.spring.kafka;

import java.util.List;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;

/** For tests that run without the JUnit Platform: Spring calls this before it starts the broker of a context. */
final class SpringHook implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> attributes) {
        StandIns.define();
        return null;
    }
}
