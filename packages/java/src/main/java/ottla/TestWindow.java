package ottla;

import com.grack.nanojson.JsonObject;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** What the broker has seen since its previous test ended, or since its start. That includes the set-up of the current test. */
final class TestWindow {
    private static final int TIMEOUT_MS = 2000;
    private static final int MAX_REPORT_LINES = 50;
    private static final int LAST_LINES = 10;
    /** A process closes its sockets a moment before the JVM learns of its end. */
    private static final int EXIT_WAIT_MS = 100;
    private static final Pattern ENTRY = Pattern.compile("\\[[-\\d :,]+\\] ([A-Z]+) .*");
    private static final Pattern NODE_ENDED = Pattern.compile("node (\\d+) has ended \\((.*?)\\);.*");

    private final BrokerProcess process;
    private final String authorization;
    /** That of the test on each thread, which a concurrent test does not move when it ends. */
    private final Map<Thread, Start> running = new ConcurrentHashMap<>();
    private volatile Start next = new Start(0, Map.of());

    private record Start(long timeMs, Map<LogFile, Long> positions) {}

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
        long timeMs = System.currentTimeMillis();
        Map<LogFile, Long> positions = new HashMap<>(Map.of(process.errors(), process.errors().length()));
        for (LogFile log : process.nodeLogs().values()) {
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

    /** The most useful lines come first. Empty if there is nothing to say. */
    List<String> report() throws IOException {
        Map<Integer, JsonObject> responses = askNodes();
        List<String> lines = deaths(responses.isEmpty());
        hints(responses.values()).forEach(hint -> lines.add("Hint: " + hint.text()));
        Map<String, Long> refusals = new LinkedHashMap<>();
        objects(responses.values(), "refusals").forEach(each -> refusals.merge(each.getString("text"), each.getLong("count", 1), Long::sum));
        refusals.forEach((text, count) -> lines.add("Refused: " + text + (count > 1 ? " (" + count + " times)" : "")));
        List<String> logged = select(process.errors(), responses.isEmpty());
        for (var node : process.nodeLogs().entrySet()) {
            select(node.getValue(), !responses.containsKey(node.getKey())).forEach(line -> logged.add("Node " + node.getKey() + ": " + line));
        }
        logged.sort(Comparator.comparing(line -> !isExplanation(line)));
        lines.addAll(logged);
        if (lines.size() > MAX_REPORT_LINES) {
            String rest = "(" + (lines.size() - MAX_REPORT_LINES) + " more lines are left out)";
            return Stream.concat(lines.stream().limit(MAX_REPORT_LINES), Stream.of(rest)).toList();
        }
        return lines;
    }

    private Start start() {
        return running.getOrDefault(Thread.currentThread(), next);
    }

    private List<String> lines(LogFile log) throws IOException {
        return log.linesFrom(start().positions().getOrDefault(log, 0L));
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

    private List<String> deaths(boolean isSilent) throws IOException {
        List<String> lines = new ArrayList<>();
        if (process.hasEnded(isSilent ? EXIT_WAIT_MS : 0)) {
            lines.add("The broker has died with exit status " + process.process().exitValue() + ". Its last lines:");
            process.errors().lastLines(LAST_LINES).forEach(line -> lines.add("  " + line));
        }
        // `ottla cluster` prints this line, but not for a node that a test has killed.
        for (Matcher ended : lines(process.errors()).stream().map(NODE_ENDED::matcher).filter(Matcher::matches).toList()) {
            lines.add("Node " + ended.group(1) + " has died (" + ended.group(2) + "). Its last lines:");
            process.nodeLogs().get(Integer.valueOf(ended.group(1))).lastLines(LAST_LINES).forEach(line -> lines.add("  " + line));
        }
        return lines;
    }

    /** The warnings, errors and panics of a log. Its hints and refusals are needed only if the node has not sent them. */
    private List<String> select(LogFile log, boolean withExplanations) throws IOException {
        List<String> lines = new ArrayList<>();
        boolean isProblem = false;
        for (String line : lines(log)) {
            Matcher entry = ENTRY.matcher(line);
            // A line without a time continues the one before it, or begins a panic. The library itself turns failures on.
            isProblem = entry.matches() ? entry.group(1).matches("WARN|ERROR") && !line.contains("WARN Failures on demand are on")
                    : isProblem || line.contains("panicked at");
            if (isProblem && !line.isBlank() || withExplanations && isExplanation(line)) {
                lines.add(line);
            }
        }
        return lines;
    }

    private static boolean isExplanation(String line) {
        return line.endsWith(" (hints)") || line.endsWith(" (refusals)");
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
