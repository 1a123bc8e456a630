// Sends records to a broker, and reads them in a group.

import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

class Letters {
    public static void main(String[] arguments) throws Exception {
        System.out.println(exchange(arguments[0]));
    }

    static String exchange(String address) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", address, "group.id", "readers", "auto.offset.reset", "earliest");
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; number < 3; number++) producer.send(new ProducerRecord<>("letters", "letter " + number)).get();
        }
        List<String> read = new ArrayList<>();
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("letters"));
            while (read.size() < 3) consumer.poll(Duration.ofSeconds(1)).forEach(record -> read.add(record.value()));
        }
        return read.toString();
    }
}
