package ottla;

import com.grack.nanojson.JsonObject;
import java.time.Duration;
import java.time.Instant;
import java.util.List;

/** A request of a client. {@code rule} is the id of the rule that fired, and {@code node} is known in a cluster. What is absent is null. */
public record Request(Instant time, String clientId, String api, int version, List<String> topics, String group, String error,
        Duration duration, Long rule, boolean responded, Integer node) {
    static Request parse(JsonObject json) {
        return new Request(Instant.ofEpochMilli(json.getLong("time_ms")), json.getString("client_id"), json.getString("api"),
                json.getInt("version"), json.getArray("topics").stream().map(Object::toString).toList(), json.getString("group"),
                json.getString("error"), Duration.ofNanos(Math.round(json.getDouble("duration_ms") * 1e6)),
                json.get("rule") == null ? null : json.getLong("rule"), json.getBoolean("responded"),
                json.get("node") == null ? null : json.getInt("node"));
    }
}
