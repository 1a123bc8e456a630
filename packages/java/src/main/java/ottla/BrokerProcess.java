package ottla;

import com.grack.nanojson.JsonArray;
import com.grack.nanojson.JsonObject;
import com.grack.nanojson.JsonParser;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** The process of a broker or a cluster, with the JSON that it printed when it was ready. */
record BrokerProcess(Process process, JsonObject addresses) {
    private static final long STOP_TIMEOUT_SECONDS = 30;

    static BrokerProcess start(List<String> command, Duration timeout) throws IOException {
        // A file, because a pipe that nobody reads would block the broker.
        Path errors = Files.createTempFile("ottla", ".log");
        try {
            Process process = new ProcessBuilder(command).redirectError(errors.toFile()).start();
            try {
                return new BrokerProcess(process, readAddresses(process).get(timeout.toMillis(), TimeUnit.MILLISECONDS));
            } catch (ExecutionException | TimeoutException error) {
                stop(process);
                String cause = error instanceof TimeoutException ? " within " + timeout.toSeconds() + " s" : "";
                throw new IOException("Ottla did not start" + cause + ":\n" + new String(Files.readAllBytes(errors), StandardCharsets.UTF_8));
            } catch (InterruptedException error) {
                process.destroy();
                Thread.currentThread().interrupt();
                throw new IOException("Interrupted while Ottla was starting", error);
            }
        } finally {
            Files.delete(errors);
        }
    }

    /** On a thread, because a read from a pipe has no timeout. */
    private static FutureTask<JsonObject> readAddresses(Process process) {
        var addresses = new FutureTask<>(() -> JsonParser.object().from(Objects.requireNonNull(process.inputReader(StandardCharsets.UTF_8).readLine())));
        Thread reader = new Thread(addresses, "ottla-start");
        reader.setDaemon(true);
        reader.start();
        return addresses;
    }

    void logWarnings() {
        for (Object warning : addresses.getArray("warnings", new JsonArray())) {
            // Not a constant, so that a start without warnings does not wait for logging to load.
            System.getLogger("ottla").log(System.Logger.Level.WARNING, warning);
        }
    }

    void stop() {
        stop(process);
    }

    private static void stop(Process process) {
        process.destroy();
        try {
            if (!process.waitFor(STOP_TIMEOUT_SECONDS, TimeUnit.SECONDS)) {
                process.destroyForcibly();
            }
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }
}
