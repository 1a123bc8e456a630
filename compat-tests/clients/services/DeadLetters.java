import java.time.Duration;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.RebalanceInProgressException;

/** Correct: an order that is bad, or whose invoice is refused, goes to a topic of dead letters. */
public final class DeadLetters {
    public static void main(String[] arguments) throws Exception {
        try (var consumer = Orders.subscribe(); var producer = Orders.producer()) {
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                for (var record : records) {
                    if (!bill(producer, record)) {
                        producer.send(new ProducerRecord<>("orders.dlt", record.key(), record.value())).get();
                    }
                }
                try {
                    if (!records.isEmpty()) {
                        consumer.commitSync();
                    }
                } catch (CommitFailedException | RebalanceInProgressException error) {
                    System.err.println("The group has rebalanced: " + error);
                }
            }
        }
    }

    private static boolean bill(Producer<String, String> producer, ConsumerRecord<String, String> record) throws InterruptedException {
        var order = Orders.parse(record.value());
        if (order == null) {
            return false;
        }
        try {
            String invoice = "{\"invoice\":\"INV-%s\",\"due\":%s}".formatted(order.get("order"), order.get("cents"));
            producer.send(new ProducerRecord<>("invoices", record.key(), invoice)).get();
            return true;
        } catch (ExecutionException error) {
            System.err.println("Could not write an invoice: " + error.getCause());
            return false;
        }
    }
}
