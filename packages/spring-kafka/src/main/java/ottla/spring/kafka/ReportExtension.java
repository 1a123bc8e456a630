package ottla.spring.kafka;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import ottla.OttlaBroker;

/** Adds to a failed test the reports of the running brokers that belong to no Spring context, such as the global one. Only JUnit uses it. */
public final class ReportExtension implements BeforeEachCallback, AfterEachCallback {
    public ReportExtension() {}

    @Override
    public void beforeEach(ExtensionContext context) {
        StandIns.CLOSED_IN_TEST.set(new ArrayList<>());
        StandIns.WITHOUT_CONTEXT.forEach(OttlaBroker::beforeTest);
    }

    @Override
    public void afterEach(ExtensionContext context) {
        List<OttlaBroker> brokers = new ArrayList<>(StandIns.WITHOUT_CONTEXT);
        // JUnit also calls this without beforeEach, if an earlier extension has failed.
        brokers.addAll(Objects.requireNonNullElse(StandIns.CLOSED_IN_TEST.get(), List.of()));
        StandIns.CLOSED_IN_TEST.remove();
        brokers.forEach(broker -> broker.afterTest(context.getExecutionException().orElse(null)));
    }
}
