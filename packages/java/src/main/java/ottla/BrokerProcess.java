package ottla;

import com.grack.nanojson.JsonArray;
import com.grack.nanojson.JsonObject;
import com.grack.nanojson.JsonParser;
import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;

/** The process of a broker or a cluster, with the JSON that it printed when it was ready. Only a cluster has {@code nodeLogs}. */
record BrokerProcess(Process process, JsonObject addresses, Log errors, Map<Integer, LogFile> nodeLogs) {
    private static final long STOP_TIMEOUT_MS = 30_000;

    static BrokerProcess start(List<String> command, Duration timeout) throws IOException {
        ProcessBuilder builder = new ProcessBuilder(Windows.IS_CURRENT ? Windows.escapeQuotes(command) : command);
        // Reports read the format of text.
        builder.environment().remove("OTTLA_LOG_FORMAT");
        Log errors = null;
        Process process = null;
        try {
            if (Windows.IS_CURRENT) {
                process = builder.start();
                errors = new LogPipe(process);
            } else {
                // A file, because a pipe that nobody reads would block the broker.
                Path path = Files.createTempFile("ottla", ".log");
                try {
                    errors = new LogFile(path);
                    process = builder.redirectError(path.toFile()).start();
                } finally {
                    // Both processes have it open. Without a name, it ends with them, however they end.
                    Files.delete(path);
                }
            }
            return ready(process, errors, timeout);
        } catch (IOException error) {
            if (process != null) {
                askToStop(process);
            }
            if (errors != null) {
                errors.close();
            }
            throw error;
        }
    }

    private static BrokerProcess ready(Process process, Log errors, Duration timeout) throws IOException {
        try {
            JsonObject addresses = readAddresses(process).get(timeout.toMillis(), TimeUnit.MILLISECONDS);
            var ready = new BrokerProcess(process, addresses, errors, new LinkedHashMap<>());
            for (JsonObject node : ready.nodes()) {
                if (node.isString("log")) {
                    ready.nodeLogs.put(node.getInt("id"), new LogFile(Path.of(node.getString("log"))));
                }
            }
            return ready;
        } catch (ExecutionException | TimeoutException error) {
            stop(process);
            String cause = error instanceof TimeoutException ? " within " + timeout.toSeconds() + " s" : "";
            throw new IOException("Ottla did not start" + cause + ":\n" + String.join("\n", errors.linesFrom(0)));
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new IOException("Interrupted while Ottla was starting", error);
        }
    }

    /** On a thread, because a read from a pipe has no timeout. */
    private static FutureTask<JsonObject> readAddresses(Process process) {
        var addresses = new FutureTask<>(() -> JsonParser.object().from(Objects.requireNonNull(process.inputReader(StandardCharsets.UTF_8).readLine())));
        Thread.ofPlatform().name("ottla-start").daemon().start(addresses);
        return addresses;
    }

    void logWarnings() {
        for (Object warning : addresses.getArray("warnings", new JsonArray())) {
            // Not a constant, so that a start without warnings does not wait for logging to load.
            System.getLogger("ottla").log(System.Logger.Level.WARNING, warning);
        }
    }

    List<JsonObject> nodes() {
        return addresses.getArray("nodes").stream().map(JsonObject.class::cast).toList();
    }

    boolean hasEnded(long waitMs) {
        return hasEnded(process, waitMs);
    }

    void stop() {
        stop(process);
        errors.close();
        nodeLogs.values().forEach(LogFile::close);
        if (!process.isAlive() && process.exitValue() != 0) {
            removeTemporaryData();
        }
    }

    /** A broker that was killed could not do that. */
    private void removeTemporaryData() {
        String directory = addresses.getString("temporary_directory", "");
        if (directory.isEmpty()) {
            return;
        }
        try (Stream<Path> files = Files.walk(Path.of(directory))) {
            files.sorted(Comparator.reverseOrder()).map(Path::toFile).forEach(File::delete);
        } catch (IOException | UncheckedIOException | InvalidPathException _) {
            // It may be gone already, and this error would hide the test's own.
        }
    }

    private static void stop(Process process) {
        askToStop(process);
        // An interrupt ends only the wait: a broker that is killed would leave its data behind.
        if (!hasEnded(process, STOP_TIMEOUT_MS) && !Thread.currentThread().isInterrupted()) {
            process.destroyForcibly();
            hasEnded(process, STOP_TIMEOUT_MS);
        }
    }

    private static void askToStop(Process process) {
        if (process.supportsNormalTermination()) {
            process.destroy();
            return;
        }
        // On Windows, destroy() leaves a process no time to remove its data.
        try {
            process.getOutputStream().close();
        } catch (IOException _) {
            // It has ended already, or is killed after the timeout.
        }
    }

    private static boolean hasEnded(Process process, long waitMs) {
        try {
            return process.waitFor(waitMs, TimeUnit.MILLISECONDS);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            return !process.isAlive();
        }
    }
}
