import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** What the Java services share. */
final class Orders {
    static final String BROKER = System.getenv("KAFKA_BOOTSTRAP_SERVERS");
    private static final ObjectMapper JSON = new ObjectMapper();

    private Orders() {}

    /** Returns null for a record that is not an order. */
    static JsonNode parse(String value) {
        try {
            JsonNode order = JSON.readTree(value == null ? "" : value);
            return order.path("order").isInt() && order.path("cents").isInt() ? order : null;
        } catch (JsonProcessingException error) {
            return null;
        }
    }

    static KafkaConsumer<String, String> subscribe() {
        Map<String, Object> settings = Map.of("bootstrap.servers", BROKER, "group.id", "billing", "auto.offset.reset", "earliest", "enable.auto.commit", false);
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        return consumer;
    }

    static KafkaProducer<String, String> producer() {
        return new KafkaProducer<>(Map.of("bootstrap.servers", BROKER), new StringSerializer(), new StringSerializer());
    }
}
