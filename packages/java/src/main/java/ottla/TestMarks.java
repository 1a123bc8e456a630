package ottla;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;

/** Where the topics ended when each running test began. */
final class TestMarks {
    /** The broker waits briefly for new leaders, and then responds with the marks that it has. */
    private static final String PATH = "/wait/mark?timeout_ms=2000";
    private static final int TIMEOUT_MS = 5000;

    private final Map<Thread, Start> running = new ConcurrentHashMap<>();

    /** An error fails only a wait that needs the marks. */
    private record Start(List<Object> marks, RuntimeException error) {
        Optional<String> markOf(String topic) {
            if (error != null) {
                throw new IllegalStateException("The start of this test was not marked: " + error.getMessage(), error);
            }
            return marks.stream().map(String.class::cast).filter(mark -> mark.startsWith(topic + ":")).findAny();
        }
    }

    void beginTest(Supplier<ControlClient> client) {
        try {
            running.put(Thread.currentThread(), new Start(client.get().send("GET", PATH, null, TIMEOUT_MS).getArray("marks"), null));
        } catch (RuntimeException error) {
            running.put(Thread.currentThread(), new Start(null, error));
        }
    }

    void endTest() {
        running.remove(Thread.currentThread());
    }

    /** Empty if all records of the topic are newer than the calling test. */
    Optional<String> ofTest(String topic) {
        Start own = running.get(Thread.currentThread());
        if (own != null) {
            return own.markOf(topic);
        }
        // Another thread, as in assertTimeoutPreemptively, can belong to any running test.
        List<Optional<String>> marks = running.values().stream().map(start -> start.markOf(topic)).distinct().toList();
        if (marks.size() != 1) {
            throw new IllegalStateException("The start of this test is not known: call mark() there, and use awaitRecordsAfter().");
        }
        return marks.getFirst();
    }
}
