package ottla;

import com.grack.nanojson.JsonObject;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;

/** The address of the listener with SASL_SSL, its CA in PEM, and files of client settings. The files end with the broker. */
public record SaslSsl(String bootstrapServers, Path caFile, Path javaFile, Path librdkafkaFile) {
    static SaslSsl parse(JsonObject json) {
        return new SaslSsl(json.getString("bootstrap_servers"), Path.of(json.getString("ca_file")), Path.of(json.getString("java_file")),
                Path.of(json.getString("librdkafka_file")));
    }

    /** The CA for {@code ssl.truststore.location}. It fits the types JKS and PKCS12 with any password, and PEM. */
    public Path truststoreFile() {
        return caFile.resolveSibling("sasl-ssl-ca.p12");
    }

    /** Those of {@link #javaFile}, as Kafka's clients take them. */
    public Properties settings() {
        try (var file = Files.newInputStream(javaFile)) {
            Properties settings = new Properties();
            settings.load(file);
            return settings;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
