package ottla;

import com.grack.nanojson.JsonObject;
import com.grack.nanojson.JsonParser;
import com.grack.nanojson.JsonParserException;
import com.grack.nanojson.JsonWriter;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.Map;

/** Calls the routes below /faults/, never through a proxy. */
record ControlClient(String url) {
    /** Longer than the broker waits for an action, so that its error arrives first. */
    private static final int TIMEOUT_MS = 90_000;

    JsonObject call(String method, String path, Map<String, Object> fields) {
        try {
            var connection = (HttpURLConnection) URI.create(url + "/faults/" + path).toURL().openConnection(Proxy.NO_PROXY);
            connection.setRequestMethod(method);
            connection.setConnectTimeout(TIMEOUT_MS);
            connection.setReadTimeout(TIMEOUT_MS);
            if (fields != null) {
                byte[] body = JsonWriter.string(fields).getBytes(StandardCharsets.UTF_8);
                connection.setRequestProperty("Content-Type", "application/json");
                // With this, a request that fails is not sent a second time.
                connection.setFixedLengthStreamingMode(body.length);
                connection.setDoOutput(true);
                try (OutputStream out = connection.getOutputStream()) {
                    out.write(body);
                }
            }
            int status = connection.getResponseCode();
            try (InputStream in = status == HttpURLConnection.HTTP_OK ? connection.getInputStream() : connection.getErrorStream()) {
                String text = in == null ? "" : new String(in.readAllBytes(), StandardCharsets.UTF_8);
                if (status != HttpURLConnection.HTTP_OK) {
                    throw new FaultException(text.startsWith("{") ? JsonParser.object().from(text).getString("error") : text, status);
                }
                return JsonParser.object().from(text);
            }
        } catch (JsonParserException error) {
            throw new IllegalStateException("The response of " + url + " is not JSON", error);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
