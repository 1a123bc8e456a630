import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Starts a consumer, and prints the offset of its first record. Arguments: address, topic, group, and "subscribe" or "assign". */
public class FirstOffset {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "group.id", arguments[2], "enable.auto.commit", false,
                "auto.offset.reset", "earliest", "socket.connection.setup.timeout.ms", 2000, "request.timeout.ms", 5000);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            if (arguments[3].equals("subscribe")) {
                consumer.subscribe(List.of(arguments[1]));
            } else {
                consumer.assign(List.of(new TopicPartition(arguments[1], 0)));
            }
            System.out.println("started");
            System.out.println(consumer.poll(Duration.ofMinutes(2)).iterator().next().offset());
        }
    }
}
