package ottla;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;

/** What has to be done otherwise on Windows. */
final class Windows {
    static final boolean IS_CURRENT = System.getProperty("os.name").startsWith("Windows");

    private static final int TICK_MS = 16;
    private static final int RENAME_ATTEMPTS = 20;
    private static final int RENAME_PAUSE_MS = 100;

    private Windows() {}

    /** By default, the JDK puts quotes around an argument with blanks, but does not escape those in it, as in a JAAS setting. */
    static List<String> escapeQuotes(List<String> command) {
        boolean jdkEscapes = "false".equalsIgnoreCase(System.getProperty("jdk.lang.Process.allowAmbiguousCommands"));
        if (jdkEscapes) {
            return command;
        }
        // Backslashes are special only before a quote, where each is doubled.
        return command.stream().map(argument -> argument.replaceAll("(\\\\*)\"", "$1$1\\\\\"")).toList();
    }

    /** Keeps the copy of a faster JVM, because a program that runs cannot be replaced. Nor can a file be renamed while a virus scanner reads it. */
    static void publish(Path partial, Path file) throws IOException {
        long size = Files.size(partial);
        for (int attempt = 1; file.toFile().length() != size; attempt++) {
            try {
                if (Files.exists(file) && Files.size(file) != size) {
                    Files.delete(file);
                }
                Files.move(partial, file);
            } catch (IOException error) {
                if (attempt >= RENAME_ATTEMPTS) {
                    throw error;
                }
                sleep(RENAME_PAUSE_MS);
            }
        }
    }

    /** Waits until the JVM's clock is past all that the broker has seen: one millisecond, or on Windows the tick by which it can be behind. */
    static void awaitClockTick() {
        sleep(IS_CURRENT ? TICK_MS : 1);
    }

    private static void sleep(long ms) {
        try {
            Thread.sleep(ms);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }
}
