import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A consumer and producers that outlive resets. Application in checks/development/reset.py describes the input and the output. */
public class LongLived {
    public static void main(String[] arguments) throws Exception {
        String address = arguments[0];
        String name = arguments[1];
        String protocol = arguments[2];
        new Thread(protocol.equals("share") ? () -> share(address, name) : () -> consume(address, name, protocol)).start();
        var plain = producer(address, "enable.idempotence", false);
        var idempotent = producer(address, "enable.idempotence", true);
        var transactional = producer(address, "transactional.id", name);
        transactional.initTransactions();
        for (String line; (line = IO.readln()) != null; ) {
            plain.send(new ProducerRecord<>(name, line + " plain")).get();
            idempotent.send(new ProducerRecord<>(name, line + " idempotent")).get();
            transactional.beginTransaction();
            transactional.send(new ProducerRecord<>(name, line + " transactional"));
            transactional.commitTransaction();
        }
    }

    static KafkaProducer<String, String> producer(String address, String setting, Object value) {
        return new KafkaProducer<>(Map.of("bootstrap.servers", address, setting, value), new StringSerializer(), new StringSerializer());
    }

    static void consume(String address, String name, String protocol) {
        Map<String, Object> settings = Map.of("bootstrap.servers", address, "group.id", name, "group.protocol", protocol,
                "isolation.level", "read_committed", "auto.commit.interval.ms", 100, "fetch.max.wait.ms", 100);
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        while (true) {
            consumer.poll(Duration.ofMillis(100)).forEach(record -> System.out.println(record.value()));
        }
    }

    static void share(String address, String name) {
        Map<String, Object> settings = Map.of("bootstrap.servers", address, "group.id", name, "fetch.max.wait.ms", 100);
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        while (true) {
            consumer.poll(Duration.ofMillis(100)).forEach(record -> System.out.println(record.value()));
        }
    }
}
