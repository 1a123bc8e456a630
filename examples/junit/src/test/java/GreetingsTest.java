import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import ottla.junit.OttlaExtension;

class GreetingsTest {
    @RegisterExtension
    static final OttlaExtension OTTLA = new OttlaExtension().withTopics("greetings");

    @Test
    void aGreetingArrives() throws Exception {
        Map<String, Object> producerConfig = Map.of("bootstrap.servers", OTTLA.bootstrapServers());
        try (var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("greetings", "hello")).get();
        }

        Map<String, Object> consumerConfig = Map.of(
                "bootstrap.servers", OTTLA.bootstrapServers(), "group.id", "readers", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(consumerConfig, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("greetings"));
            var records = consumer.poll(Duration.ofSeconds(30));
            assertEquals(1, records.count());
            assertEquals("hello", records.iterator().next().value());
        }
    }
}
