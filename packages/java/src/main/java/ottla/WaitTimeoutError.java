package ottla;

import java.util.Objects;
import java.util.stream.Stream;

/** A wait has timed out. The message ends with the broker's report. */
final class WaitTimeoutError extends AssertionError {
    private static final long serialVersionUID = 1;
    /** Causes can form a cycle. */
    private static final int MAX_CAUSES = 100;

    private final transient TestWindow window;

    WaitTimeoutError(String message, TestWindow window) {
        super(message);
        this.window = window;
    }

    /** Whether the failure shows the report of this window's broker already. */
    static boolean hasCaused(Throwable failure, TestWindow window) {
        return Stream.iterate(failure, Objects::nonNull, Throwable::getCause).limit(MAX_CAUSES)
                .anyMatch(cause -> cause instanceof WaitTimeoutError timeout && timeout.window == window);
    }
}
