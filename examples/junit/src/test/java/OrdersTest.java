import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import ottla.junit.OttlaExtension;

class OrdersTest {
    @RegisterExtension
    static final OttlaExtension OTTLA = new OttlaExtension().withTopics("orders:3");

    @Test
    void anOrderIsStoredOnce() throws Exception {
        var rule = OTTLA.on("Produce").times(1).loseResponse();
        Map<String, Object> settings = Map.of("bootstrap.servers", OTTLA.bootstrapServers());
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            assertEquals(0, producer.send(new ProducerRecord<>("orders", "book")).get().offset());
        }
        assertEquals(1, rule.hits());
    }
}
