import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A first application with Kafka's clients, which prints all errors. rig/first_applications.py describes the input and the output. */
public class Mistakes {
    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "warn");
        // On a busy machine, loading the protocol would use up the timeouts of the first request.
        ApiKeys.values();
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", arguments[1]));
        for (String word : List.of(arguments).subList(3, arguments.length)) {
            String[] pair = word.split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        String topic = arguments[2];
        switch (arguments[0]) {
            case "create" -> {
                var wanted = new NewTopic(topic, 1, Short.parseShort(variable("REPLICAS").orElse("1")));
                Admin.create(settings).createTopics(List.of(wanted)).all().get();
            }
            case "consume" -> consume(settings, topic);
            default -> produce(settings, topic, arguments[0].equals("transact"));
        }
        System.out.println("done");
    }

    private static Optional<String> variable(String name) {
        return Optional.ofNullable(System.getenv(name));
    }

    private static void handle() throws Exception {
        System.out.println("record");
        System.in.readAllBytes();
    }

    private static void consume(Map<String, Object> settings, String topic) throws Exception {
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        int count = 0;
        while (count == 0) {
            count = consumer.poll(Duration.ofSeconds(1)).count();
        }
        handle();
        consumer.commitSync();
    }

    private static void produce(Map<String, Object> settings, String topic, boolean isTransactional) throws Exception {
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        if (isTransactional) {
            producer.initTransactions();
            producer.beginTransaction();
        }
        Integer partition = variable("PARTITION").map(Integer::valueOf).orElse(null);
        Long timestamp = variable("TIMESTAMP").map(Long::valueOf).orElse(null);
        String value = "x".repeat(Integer.parseInt(variable("SIZE").orElse("4")));
        producer.send(new ProducerRecord<>(topic, partition, timestamp, System.getenv("KEY"), value)).get();
        if (isTransactional) {
            handle();
            producer.commitTransaction();
        }
    }
}
