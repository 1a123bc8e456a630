package ottla;

import com.grack.nanojson.JsonObject;
import java.time.Instant;

/** A likely mistake that the broker has noticed. {@code kind} is for programs, and {@code text} for people. */
public record Hint(String kind, Instant time, String text) {
    static Hint parse(JsonObject json) {
        return new Hint(json.getString("kind"), Instant.ofEpochMilli(json.getLong("time_ms")), json.getString("text"));
    }
}
