package ottla;

import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;

/** Selects records for {@link Waits#records(RecordQuery)}. A record must pass all filters. Each method returns a new query. */
public final class RecordQuery {
    /** The parameters of the broker's route. */
    final Map<String, String> parameters;
    final boolean isInThisTest;
    final Duration timeout;

    private RecordQuery(Map<String, String> parameters, boolean isInThisTest, Duration timeout) {
        this.parameters = parameters;
        this.isInThisTest = isInThisTest;
        this.timeout = timeout;
    }

    /** Selects all records of a topic. */
    public static RecordQuery topic(String name) {
        return new RecordQuery(Map.of("topic", name), false, Waits.DEFAULT_TIMEOUT);
    }

    /** Selects the records with exactly this key. */
    public RecordQuery key(String key) {
        return with("key", key);
    }

    /** Selects records by a header, as in {@code "trace"}, {@code "source=shop"} or {@code "retry>3"}. */
    public RecordQuery header(String condition) {
        return with("header", condition);
    }

    /** Selects records by their JSON value, as in {@code "city=Oslo and total>100"}. */
    public RecordQuery where(String condition) {
        return with("where", condition);
    }

    /** Selects the records that have this text in their key, value or headers, in any case. */
    public RecordQuery search(String text) {
        return with("search", text);
    }

    /** Reads only this partition. */
    public RecordQuery partition(int index) {
        return with("partition", index);
    }

    /** Waits until at least so many records match. */
    public RecordQuery count(long count) {
        return with("count", count);
    }

    /** Reads only the records after a {@link Waits#mark}. */
    public RecordQuery after(String mark) {
        return with("after", mark);
    }

    /** Reads only the records since the test began, as {@link Waits#awaitRecordsInThisTest} counts them. */
    public RecordQuery inThisTest() {
        return new RecordQuery(parameters, true, timeout);
    }

    /** Fails after this time instead of after 30 seconds. */
    public RecordQuery timeout(Duration timeout) {
        return new RecordQuery(parameters, isInThisTest, timeout);
    }

    private RecordQuery with(String name, Object value) {
        Map<String, String> more = new TreeMap<>(parameters);
        if (more.put(name, Objects.requireNonNull(value, name).toString()) != null) {
            throw new IllegalArgumentException("The query has " + name + "() already. Join several conditions with \"and\".");
        }
        return new RecordQuery(more, isInThisTest, timeout);
    }
}
