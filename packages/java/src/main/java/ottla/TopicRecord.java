package ottla;

import com.grack.nanojson.JsonObject;
import java.time.Instant;
import java.util.Base64;
import java.util.List;

/**
 * A record of a topic. {@code key} and {@code value} are text, which is JSON if they have a schema. {@code keyBytes} and {@code valueBytes} are
 * as stored. {@code decodeError} says why the registry could not decode a key or value that names a schema. What is absent is null.
 */
public record TopicRecord(int partition, long offset, Instant timestamp, String key, String value, List<Header> headers, byte[] keyBytes,
        byte[] valueBytes, String decodeError) {
    /** A header, as text. */
    public record Header(String key, String value) {}

    static TopicRecord parse(JsonObject json) {
        List<Header> headers = json.getArray("headers").stream().map(JsonObject.class::cast)
                .map(header -> new Header(header.getString("key"), header.getString("value"))).toList();
        return new TopicRecord(json.getInt("partition"), json.getLong("offset"), Instant.ofEpochMilli(json.getLong("timestamp_ms")),
                json.getString("key"), json.getString("value"), headers, bytes(json.getString("key_bytes")), bytes(json.getString("value_bytes")),
                json.getString("decode_error"));
    }

    private static byte[] bytes(String base64) {
        return base64 == null ? null : Base64.getDecoder().decode(base64);
    }
}
