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

/** Calls the HTTP routes of a broker, never through a proxy. {@code authorization} is that header, or null. */
record ControlClient(String url, String authorization) {
    /** Longer than the broker waits for an action, so that its error arrives first. */
    static final int TIMEOUT_MS = 90_000;

    /** {@code path} is below /faults/. */
    JsonObject call(String method, String path, Map<String, Object> fields) {
        return send(method, "/faults/" + path, fields, TIMEOUT_MS);
    }

    JsonObject send(String method, String path, Map<String, Object> fields, int timeoutMs) {
        try {
            var connection = (HttpURLConnection) URI.create(url + path).toURL().openConnection(Proxy.NO_PROXY);
            connection.setRequestMethod(method);
            connection.setConnectTimeout(timeoutMs);
            connection.setReadTimeout(timeoutMs);
            if (authorization != null) {
                connection.setRequestProperty("Authorization", authorization);
            }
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
                if (status == HttpURLConnection.HTTP_UNAUTHORIZED) {
                    // The JDK drops the body of this response to a POST.
                    throw new FaultException(authorization == null ? "The broker is secured: add the login or token of a super user."
                            : "The broker has refused the login or token.", status);
                }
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
