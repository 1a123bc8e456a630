package ottla;

import com.grack.nanojson.JsonObject;
import java.nio.file.Path;

/** A node of a cluster. {@code state} is "running", "paused" or "stopped"; {@code log} has its output. */
public record Node(int id, String address, String state, Path log) {
    static Node parse(JsonObject json) {
        return new Node(json.getInt("id"), json.getString("address"), json.getString("state"), Path.of(json.getString("log")));
    }
}
