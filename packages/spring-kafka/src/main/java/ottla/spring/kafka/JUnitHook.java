package ottla.spring.kafka;

import org.junit.platform.launcher.LauncherDiscoveryListener;
import org.junit.platform.launcher.LauncherDiscoveryRequest;

/** The JUnit Platform creates this before it looks at any test, and before Spring starts the global broker. */
public final class JUnitHook implements LauncherDiscoveryListener {
    private static final String AUTODETECTION = "junit.jupiter.extensions.autodetection.enabled";
    private static final String EXTENSIONS = "META-INF/services/org.junit.jupiter.api.extension.Extension";

    public JUnitHook() {
        StandIns.define();
    }

    /** Only autodetection brings {@link ReportExtension} to tests without edits. It is left alone if it would also bring others. */
    @Override
    public void launcherDiscoveryStarted(LauncherDiscoveryRequest request) {
        if (request.getConfigurationParameters().get(AUTODETECTION).isEmpty() && getClass().getClassLoader().resources(EXTENSIONS).count() == 1) {
            System.setProperty(AUTODETECTION, "true");
        }
    }
}
