package ottla;

import com.grack.nanojson.JsonObject;
import java.io.IOException;
import java.net.HttpURLConnection;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/** What the broker has seen since its previous test ended, or since its start. That includes the set-up of the current test. */
final class TestWindow {
    private static final int TIMEOUT_MS = 2000;
    /** Longer than the broker waits for a frozen node. */
    private static final int REPORT_TIMEOUT_MS = 5000;
    /** Added to the timeout of a wait, so that the broker's error arrives first. */
    private static final int WAIT_MARGIN_MS = 10_000;
    private static final int MAX_LOG_LINES = 48;
    private static final int LAST_LINES = 10;
    /** A process closes its sockets a moment before the JVM learns of its end. */
    private static final int EXIT_WAIT_MS = 100;

    private final BrokerProcess process;
    private final String authorization;
    /** That of the test on each thread, which a concurrent test does not move when it ends. */
    private final Map<Thread, Start> running = new ConcurrentHashMap<>();
    private volatile Start next = new Start(0, Map.of());

    private record Start(long timeMs, Map<Log, Long> positions) {}

    TestWindow(BrokerProcess process, String authorization) {
        this.process = process;
        this.authorization = authorization;
    }

    /** Keeps the start for the test on this thread, until it calls {@link #begin}. */
    void hold() {
        running.put(Thread.currentThread(), next);
    }

    void begin() throws IOException {
        running.remove(Thread.currentThread());
        Windows.awaitClockTick();
        long timeMs = System.currentTimeMillis();
        Map<Log, Long> positions = new HashMap<>(Map.of(process.errors(), process.errors().length()));
        for (Log log : process.nodeLogs().values()) {
            positions.put(log, log.length());
        }
        next = new Start(timeMs, positions);
    }

    List<Hint> hints() {
        Map<Integer, JsonObject> responses = askNodes();
        if (responses.isEmpty()) {
            throw new IllegalStateException("No node has sent its hints: they are off, the broker needs a login, or it does not run.");
        }
        return hints(responses.values());
    }

    /** The broker's report, or else why there is none, and the end of the logs. */
    String report() {
        try {
            return client().send("GET", "/report?since=" + start().timeMs(), null, REPORT_TIMEOUT_MS).getString("text");
        } catch (RuntimeException unavailable) {
            return withoutReport(unavailable);
        }
    }

    /** Lets the broker wait. {@code condition} is a path below /wait/ with its query. */
    JsonObject await(String condition, Duration timeout) throws InterruptedException {
        // The broker refuses a timeout that is out of range, and names the range.
        long timeoutMs = TimeUnit.MILLISECONDS.convert(timeout);
        int httpTimeoutMs = Math.clamp(timeoutMs, 0, Integer.MAX_VALUE - WAIT_MARGIN_MS) + WAIT_MARGIN_MS;
        String path = "/wait/" + condition + "&timeout_ms=" + timeoutMs + "&since=" + start().timeMs();
        ControlClient client = client();
        // On a thread, because a read from a socket ignores the interrupt that ends a test after its own timeout.
        var response = new FutureTask<>(() -> client.send("GET", path, null, httpTimeoutMs));
        Thread.ofPlatform().name("ottla-wait").daemon().start(response);
        try {
            return response.get();
        } catch (ExecutionException failed) {
            // New exceptions, so that the stack trace has the line of the test.
            if (!(failed.getCause() instanceof FaultException refusal)) {
                throw new IllegalStateException("The broker has not responded to the wait: " + failed.getCause().getMessage(), failed.getCause());
            }
            if (refusal.status() == HttpURLConnection.HTTP_GATEWAY_TIMEOUT) {
                throw new WaitTimeoutError(refusal.getMessage(), this);
            }
            throw new FaultException(refusal.getMessage(), refusal.status());
        }
    }

    /** Either address covers the whole cluster, but only {@code control} also responds while the first node is down. */
    ControlClient client() {
        String address = process.addresses().getString("control", process.nodes().getFirst().getString("http"));
        if (address == null) {
            throw new IllegalStateException("The broker has no HTTP listener: set ottla.http.listener.");
        }
        return new ControlClient("http://" + address, authorization);
    }

    private Start start() {
        return running.getOrDefault(Thread.currentThread(), next);
    }

    /** The responses by the id of the node. A node is missing if it is dead or paused, needs a login, or has no hints. */
    private Map<Integer, JsonObject> askNodes() {
        Map<Integer, JsonObject> responses = new LinkedHashMap<>();
        for (JsonObject node : process.nodes()) {
            ask(node).filter(response -> response.getBoolean("enabled")).ifPresent(response -> responses.put(node.getInt("id"), response));
        }
        return responses;
    }

    private Optional<JsonObject> ask(JsonObject node) {
        try {
            return Optional.ofNullable(node.getString("http"))
                    .map(http -> new ControlClient("http://" + http, authorization).send("GET", "/hints?since=" + start().timeMs(), null, TIMEOUT_MS));
        } catch (RuntimeException unavailable) {
            return Optional.empty();
        }
    }

    private String withoutReport(RuntimeException cause) {
        List<String> lines = new ArrayList<>();
        int linesPerLog = Math.max(1, MAX_LOG_LINES / (1 + process.nodeLogs().size()));
        try {
            if (process.hasEnded(EXIT_WAIT_MS)) {
                lines.add("The broker has died with exit status " + process.process().exitValue() + ". Its last lines:");
                // It may have died before this test.
                process.errors().lastLines(0, LAST_LINES).forEach(line -> lines.add("  " + line));
            } else {
                lines.add("The broker has sent no report: " + String.valueOf(cause.getMessage()).strip());
                lastLines(process.errors(), linesPerLog).forEach(line -> lines.add("  " + line));
            }
            for (var node : process.nodeLogs().entrySet()) {
                lastLines(node.getValue(), linesPerLog).forEach(line -> lines.add("  Node " + node.getKey() + ": " + line));
            }
        } catch (IOException error) {
            lines.add("Its log cannot be read: " + error);
        }
        return String.join("\n", lines);
    }

    private List<String> lastLines(Log log, int count) throws IOException {
        return log.lastLines(start().positions().getOrDefault(log, 0L), count);
    }

    private static List<Hint> hints(Collection<JsonObject> responses) {
        Map<String, Hint> byText = new LinkedHashMap<>();
        objects(responses, "hints").map(Hint::parse).forEach(hint -> byText.putIfAbsent(hint.text(), hint));
        return List.copyOf(byText.values());
    }

    private static Stream<JsonObject> objects(Collection<JsonObject> responses, String name) {
        return responses.stream().flatMap(response -> response.getArray(name).stream()).map(JsonObject.class::cast);
    }
}
