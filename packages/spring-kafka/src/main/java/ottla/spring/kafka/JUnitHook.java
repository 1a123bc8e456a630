package ottla.spring.kafka;

import org.junit.platform.launcher.LauncherDiscoveryListener;
import org.junit.platform.launcher.LauncherDiscoveryRequest;

/** The JUnit Platform creates this before it looks at any test, and before Spring starts the global broker. */
public final class JUnitHook implements LauncherDiscoveryListener {
    private static final String AUTODETECTION = "junit.jupiter.extensions.autodetection.";
    private static final String EXTENSIONS = "META-INF/services/org.junit.jupiter.api.extension.Extension";
    /** Came with JUnit 5.12, as the filter for autodetection did. */
    private static final String SIGN_OF_FILTER = "org/junit/jupiter/api/extension/PreInterruptCallback.class";

    private IllegalStateException problem;

    public JUnitHook() {
        try {
            StandIns.define();
        } catch (IllegalStateException error) {
            // From here, Maven would show only that this class "could not be instantiated".
            problem = error;
        }
    }

    /** Only autodetection brings {@link ReportExtension} to tests without edits. It must bring no other extension, such as that of Kafka's server. */
    @Override
    public void launcherDiscoveryStarted(LauncherDiscoveryRequest request) {
        if (problem != null) {
            throw problem;
        }
        if (StandIns.isKafkaChosen()) {
            return;
        }
        ClassLoader loader = getClass().getClassLoader();
        boolean isUnset = request.getConfigurationParameters().get(AUTODETECTION + "enabled").isEmpty();
        if (isUnset && (loader.getResource(SIGN_OF_FILTER) != null || loader.resources(EXTENSIONS).count() == 1)) {
            System.setProperty(AUTODETECTION + "enabled", "true");
            System.setProperty(AUTODETECTION + "include", getClass().getPackageName() + ".ReportExtension");
        }
    }
}
