package ottla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import ottla.junit.OttlaExtension;
import ottla.spring.EmbeddedOttla;

@Timeout(120)
@SpringJUnitConfig
@DirtiesContext
@EmbeddedOttla(schemaRegistry = true)
class SchemaRegistryTest {
    @RegisterExtension
    static final OttlaExtension OTTLA = new OttlaExtension().withSchemaRegistry();

    @Value("${spring.kafka.properties.schema.registry.url}") String urlOfSpring;

    @Test
    void registersASchema() throws Exception {
        for (String url : List.of(OTTLA.schemaRegistryUrl(), urlOfSpring)) {
            var request = HttpRequest.newBuilder(URI.create(url + "/subjects/orders-value/versions")).header("Content-Type", "application/json")
                    .POST(HttpRequest.BodyPublishers.ofString("{\"schema\": \"\\\"long\\\"\"}")).build();
            var response = HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.ofString());
            assertEquals(200, response.statusCode(), response.body());
        }
    }

    @Test
    void needsItsOption() {
        try (var broker = OttlaBroker.builder().start()) {
            assertThrows(IllegalStateException.class, broker::schemaRegistryUrl);
        }
    }
}
