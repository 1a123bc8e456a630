package ottla.spring;

import java.util.Optional;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;
import ottla.OttlaBroker;

/** Keeps the failures of one test from the next. Only Spring loads this class, through spring.factories. */
final class OttlaTestExecutionListener implements TestExecutionListener {
    @Override
    public void beforeTestMethod(TestContext test) {
        broker(test).ifPresent(OttlaBroker::beforeTest);
    }

    @Override
    public void afterTestMethod(TestContext test) {
        broker(test).ifPresent(OttlaBroker::afterTest);
    }

    private static Optional<OttlaBroker> broker(TestContext test) {
        if (!test.hasApplicationContext() || !test.getApplicationContext().containsBean(OttlaContextCustomizerFactory.BEAN)) {
            return Optional.empty();
        }
        return Optional.of(test.getApplicationContext().getBean(OttlaContextCustomizerFactory.BEAN, OttlaBroker.class));
    }
}
