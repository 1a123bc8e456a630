import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringSerializer;

/** Does what impatient_producer.py does, with one record in each batch. The value `unawaited` is left for the commit to send. */
public class ImpatientProducer {
    public static void main(String[] arguments) throws InterruptedException {
        String topic = arguments[1];
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "transactional.id", topic,
                "linger.ms", 100, "request.timeout.ms", 2000, "delivery.timeout.ms", 4000);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            for (String line; (line = IO.readln()) != null; ) {
                try {
                    follow(producer, topic, line.split(" "));
                    System.out.println("ok");
                } catch (KafkaException | IllegalStateException | ExecutionException error) {
                    // The sender fails a record before it fails the transaction. An abort in between leaves Java 3.9 unable to begin another.
                    Thread.sleep(1000);
                    System.out.println(error);
                }
            }
        }
    }

    private static void follow(KafkaProducer<String, String> producer, String topic, String[] words)
            throws ExecutionException, InterruptedException {
        if (words[0].equals("write")) {
            for (int at = 1; at < words.length; at++) {
                var result = producer.send(new ProducerRecord<>(topic, words[at]));
                if (!words[at].equals("unawaited")) {
                    result.get();
                }
            }
            return;
        }
        if (words[0].equals("commit")) {
            producer.commitTransaction();
        } else {
            producer.abortTransaction();
        }
        producer.beginTransaction();
    }
}
