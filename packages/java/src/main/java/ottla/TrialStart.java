package ottla;

import java.io.UncheckedIOException;
import java.util.Optional;

/** Starts a broker once in this JVM. Nothing else tells whether a policy or a virus scanner blocks the binary. */
final class TrialStart {
    private static boolean hasTried;
    private static String failure;

    private TrialStart() {}

    static synchronized Optional<String> failure() {
        if (!hasTried) {
            try {
                OttlaBroker.builder().start().close();
                failure = null;
            } catch (UncheckedIOException error) {
                failure = "Ottla's binary does not run on this computer (" + String.valueOf(error.getMessage()).strip() + ").";
            }
            // An interrupt says nothing about the binary.
            hasTried = !Thread.currentThread().isInterrupted();
        }
        return Optional.ofNullable(failure);
    }
}
