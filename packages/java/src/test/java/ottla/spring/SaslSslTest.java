package ottla.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.UnaryOperator;
import org.apache.kafka.clients.admin.Admin;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import ottla.junit.OttlaExtension;

@Timeout(120)
class SaslSslTest {
    @RegisterExtension
    static final OttlaExtension OTTLA = new OttlaExtension().withSaslSsl("app:se\"c\\ret").withTopics("orders");

    @EmbeddedOttla(saslSsl = "app:secret", topics = "orders")
    private static final class Annotated {}

    @Test
    void theExtensionHasTheSettingsOfAClient() throws Exception {
        try (var admin = Admin.create(OTTLA.saslSsl().settings())) {
            assertEquals(Set.of("orders"), admin.listTopics().names().get());
        }
    }

    @Test
    void theTruststoreFitsTheTypeAndPasswordOfAnApplication() throws Exception {
        for (String type : List.of("JKS", "PKCS12", "PEM")) {
            var settings = OTTLA.saslSsl().settings();
            settings.remove("ssl.truststore.certificates");
            settings.putAll(Map.of("ssl.truststore.type", type, "ssl.truststore.location", OTTLA.saslSsl().truststoreFile().toString()));
            if (!type.equals("PEM")) {
                settings.put("ssl.truststore.password", "of the team");
            }
            try (var admin = Admin.create(settings)) {
                assertEquals(Set.of("orders"), admin.listTopics().names().get(), type);
            }
        }
    }

    @Test
    void theAnnotationSetsThemForSpringBesideAPassword() throws Exception {
        var started = AnnotatedBroker.start(Annotated.class.getAnnotation(EmbeddedOttla.class), UnaryOperator.identity());
        Map<String, Object> settings = new HashMap<>(Map.of("ssl.truststore.password", "of the team"));
        started.properties().forEach((key, value) -> settings.put(key.replace("spring.kafka.properties.", ""), value));
        settings.put("bootstrap.servers", settings.get("spring.kafka.bootstrap-servers"));
        try (var broker = started.broker(); var admin = Admin.create(settings)) {
            assertEquals(broker.saslSsl().bootstrapServers(), settings.get("bootstrap.servers"));
            assertEquals(Set.of("orders"), admin.listTopics().names().get());
        }
    }
}
