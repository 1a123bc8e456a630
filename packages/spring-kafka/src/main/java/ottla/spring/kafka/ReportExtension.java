package ottla.spring.kafka;

import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import ottla.OttlaBroker;

/** Adds to a failed test the reports of the running brokers that belong to no Spring context, such as the global one. Only JUnit uses it. */
public final class ReportExtension implements BeforeEachCallback, AfterEachCallback {
    public ReportExtension() {}

    @Override
    public void beforeEach(ExtensionContext context) {
        StandIns.WITHOUT_CONTEXT.forEach(OttlaBroker::beforeTest);
    }

    @Override
    public void afterEach(ExtensionContext context) {
        StandIns.WITHOUT_CONTEXT.forEach(broker -> broker.afterTest(context.getExecutionException().orElse(null)));
    }
}
