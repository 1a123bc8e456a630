import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.LongSerializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes a record for each line "TOPIC TYPE KEY VALUE" with the default partitioner, for the check write-plan. TYPE is string or long. */
public class Keys {
    public static void main(String[] arguments) throws ExecutionException, InterruptedException {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "linger.ms", 0);
        try (var strings = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                var longs = new KafkaProducer<>(settings, new LongSerializer(), new StringSerializer())) {
            var lines = new Scanner(System.in);
            while (lines.hasNextLine()) {
                String[] words = lines.nextLine().split(" ");
                if (words[1].equals("long")) {
                    longs.send(new ProducerRecord<>(words[0], Long.valueOf(words[2]), words[3])).get();
                } else {
                    strings.send(new ProducerRecord<>(words[0], words[2], words[3])).get();
                }
            }
        }
    }
}
