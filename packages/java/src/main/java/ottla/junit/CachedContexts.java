package ottla.junit;

import java.util.Arrays;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.platform.commons.support.AnnotationSupport;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.TestContextAnnotationUtils;

/** Tells whether Spring keeps the context of a test class for later classes. Spring need not be on the class path. */
final class CachedContexts {
    private static final String SPRING_EXTENSION = "org.springframework.test.context.junit.jupiter.SpringExtension";

    private CachedContexts() {}

    static boolean outlive(Class<?> testClass) {
        boolean hasContext = AnnotationSupport.findRepeatableAnnotations(testClass, ExtendWith.class).stream()
                .flatMap(extensions -> Arrays.stream(extensions.value())).anyMatch(type -> type.getName().equals(SPRING_EXTENSION));
        return hasContext && !Spring.closesContextAfter(testClass);
    }

    /** A class of its own, which is loaded only if Spring is there. */
    private static final class Spring {
        static boolean closesContextAfter(Class<?> testClass) {
            DirtiesContext dirties = TestContextAnnotationUtils.findMergedAnnotation(testClass, DirtiesContext.class);
            return dirties != null && dirties.classMode().name().startsWith("AFTER");
        }
    }
}
