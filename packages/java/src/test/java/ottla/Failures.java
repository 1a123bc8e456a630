package ottla;

import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Stream;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Runs a class whose tests fail on purpose, in the order of their names. */
public final class Failures {
    private Failures() {}

    /** For each test or class that has not passed: its message, and those of the suppressed exceptions at the time when a tool prints them. */
    public static Map<String, List<String>> of(Class<?> tests, Map<String, String> parameters) {
        Map<String, List<String>> failures = new TreeMap<>();
        var request = LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(tests)).configurationParameters(parameters)
                .configurationParameter("junit.jupiter.testmethod.order.default", "org.junit.jupiter.api.MethodOrderer$MethodName");
        LauncherFactory.create().execute(request.build(), new TestExecutionListener() {
            @Override
            public void executionFinished(TestIdentifier test, TestExecutionResult result) {
                result.getThrowable().ifPresent(error -> failures.put(test.getDisplayName().replaceAll("\\(.*", ""), messages(error)));
            }
        });
        return failures;
    }

    private static List<String> messages(Throwable error) {
        return Stream.concat(Stream.of(error), Arrays.stream(error.getSuppressed())).map(Throwable::toString).toList();
    }
}
