package ottla.spring.kafka;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.config.ConfigResource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.test.context.TestPropertySource;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import ottla.OttlaBroker;
import ottla.spring.EmbeddedOttla;

@SpringJUnitConfig
@TestPropertySource(properties = {"topic=orders", "limit=3000"})
@EmbeddedOttla(count = 2, partitions = 4, topics = "${topic}", brokerProperties = "num.io.threads: 5", brokerPropertiesLocation = "classpath:broker.properties")
@DisabledOnOs(value = OS.WINDOWS, disabledReason = "Windows has no clusters")
class EmbeddedOttlaBeanTest {
    @Autowired EmbeddedKafkaBroker kafka;
    @Autowired OttlaBroker ottla;
    @Value("${spring.embedded.kafka.brokers}") String servers;

    @Test
    void hasTheAttributesOfEmbeddedKafkaAndFails() throws Exception {
        assertThat(kafka.getBrokersAsString()).isEqualTo(servers).contains(",");
        var rule = ottla.on("CreateTopics").times(1).fail("POLICY_VIOLATION");
        assertThat(kafka.addTopicsWithResults("refused").get("refused")).hasMessageContaining("PolicyViolation");
        assertThat(rule.hits()).isEqualTo(1);
        try (var admin = Admin.create(Map.of("bootstrap.servers", servers))) {
            assertThat(admin.describeTopics(List.of("orders")).allTopicNames().get().get("orders").partitions())
                    .hasSize(kafka.getPartitionsPerTopic()).hasSize(4);
            var node = new ConfigResource(ConfigResource.Type.BROKER, "1");
            var settings = admin.describeConfigs(List.of(node)).all().get().get(node);
            assertThat(List.of(settings.get("message.max.bytes").value(), settings.get("num.io.threads").value())).containsExactly("3000", "5");
        }
    }
}
