package ottla.spring;

import java.util.logging.ConsoleHandler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;

/** Prints the library's messages while no other handler would. Spring Boot leaves the JDK's logging without one when a context stops. */
final class FallbackLogHandler extends ConsoleHandler {
    /** The JDK forgets a logger, and its handlers, if nothing refers to it. */
    private static final Logger LOGGER = Logger.getLogger("ottla");

    private FallbackLogHandler() {}

    static synchronized void install() {
        if (LOGGER.getHandlers().length == 0) {
            LOGGER.addHandler(new FallbackLogHandler());
        }
    }

    @Override
    public void publish(LogRecord record) {
        if (LOGGER.getHandlers().length == 1 && Logger.getLogger("").getHandlers().length == 0) {
            super.publish(record);
        }
    }
}
