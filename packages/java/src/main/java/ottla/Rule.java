package ottla;

import com.grack.nanojson.JsonObject;
import java.net.HttpURLConnection;
import java.time.Duration;
import java.util.List;
import java.util.Objects;

/** A rule in the broker. */
public final class Rule implements AutoCloseable {
    private final ControlClient control;
    private final long id;
    private volatile Long finalHits;

    Rule(ControlClient control, long id) {
        this.control = control;
        this.id = id;
    }

    public long id() {
        return id;
    }

    /** How often the rule has fired. After {@link #close}, the final count. */
    public long hits() {
        return finalHits != null ? finalHits : control.call("GET", "rules/" + id, null).getLong("hits");
    }

    /** Waits until the rule has fired so often, and fails the test if it does not in time. */
    public void awaitHits(long hits, Duration timeout) throws InterruptedException {
        long begun = System.nanoTime();
        while (hits() < hits) {
            if (System.nanoTime() - begun > timeout.toNanos()) {
                throw new AssertionError("Rule " + id + " has not fired " + hits + " times within " + timeout);
            }
            Thread.sleep(10);
        }
    }

    /** Removes the rule, unless it is gone already. Fails the test if it never fired and is not {@link RuleBuilder#optional}. */
    @Override
    public void close() {
        try {
            JsonObject removed = control.call("DELETE", "rules/" + id, null);
            finalHits = removed.getLong("hits");
            failUnfired(List.of(removed));
        } catch (FaultException refusal) {
            if (refusal.status() != HttpURLConnection.HTTP_NOT_FOUND) {
                throw refusal;
            }
        }
    }

    static void failUnfired(List<JsonObject> rules) {
        List<String> failures = rules.stream().map(rule -> rule.getString("unfired")).filter(Objects::nonNull).toList();
        if (!failures.isEmpty()) {
            throw new AssertionError(String.join("\n", failures));
        }
    }
}
