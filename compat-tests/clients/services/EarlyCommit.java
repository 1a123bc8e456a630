import java.time.Duration;
import java.util.ArrayList;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;

/** The bug: it commits a batch of orders first, and only then waits until their invoices are acknowledged. */
public final class EarlyCommit {
    public static void main(String[] arguments) throws Exception {
        try (var consumer = Orders.subscribe(); var producer = Orders.producer()) {
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                var writes = new ArrayList<Future<RecordMetadata>>();
                for (var record : records) {
                    if (Orders.parse(record.value()) != null) {
                        writes.add(producer.send(new ProducerRecord<>("invoices", record.key(), record.value())));
                    }
                }
                if (!records.isEmpty()) {
                    consumer.commitSync();
                }
                for (var write : writes) {
                    write.get();
                }
            }
        }
    }
}
