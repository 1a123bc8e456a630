package ottla.spring;

import java.util.Collection;
import java.util.LinkedHashSet;
import java.util.Objects;
import java.util.Set;
import org.springframework.beans.factory.BeanFactoryUtils;
import org.springframework.context.ApplicationContext;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;
import ottla.OttlaBroker;

/** Keeps the failures of one test from the next, and adds reports. Only Spring loads this class, through spring.factories. */
final class OttlaTestExecutionListener implements TestExecutionListener {
    @Override
    public void beforeTestMethod(TestContext test) {
        brokers(test).forEach(OttlaBroker::beforeTest);
    }

    @Override
    public void afterTestMethod(TestContext test) {
        brokers(test).forEach(broker -> broker.afterTest(test.getTestException()));
    }

    private static Collection<OttlaBroker> brokers(TestContext test) {
        Set<OttlaBroker> brokers = new LinkedHashSet<>();
        if (!test.hasApplicationContext()) {
            return brokers;
        }
        ApplicationContext context = test.getApplicationContext();
        if (context.containsBean(AnnotatedBroker.BEAN)) {
            brokers.add(context.getBean(AnnotatedBroker.BEAN, OttlaBroker.class));
        }
        if (AnnotatedBroker.HAS_SPRING_KAFKA_TEST) {
            BeanFactoryUtils.beansOfTypeIncludingAncestors(context, OttlaKafkaBroker.class, false, false).values().stream()
                    .map(OttlaKafkaBroker::ottla).filter(Objects::nonNull).forEach(brokers::add);
        }
        return brokers;
    }
}
