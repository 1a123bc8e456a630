import java.sql.DriverManager;
import java.time.Duration;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.common.errors.RebalanceInProgressException;

/** Correct: stores the invoices of each poll with one JDBC batch, and exits if that fails. */
public final class Batches {
    public static void main(String[] arguments) throws Exception {
        try (var consumer = Orders.subscribe();
                var database = DriverManager.getConnection(System.getenv("JDBC_URL"));
                var insert = database.prepareStatement("INSERT INTO invoices VALUES (?::integer, ?::integer) ON CONFLICT DO NOTHING")) {
            database.setAutoCommit(false);
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                for (var record : records) {
                    var order = Orders.parse(record.value());
                    if (order != null) {
                        insert.setString(1, order.get("order").toString());
                        insert.setString(2, order.get("cents").toString());
                        insert.addBatch();
                    }
                }
                try {
                    if (!records.isEmpty()) {
                        insert.executeBatch();
                        database.commit();
                        consumer.commitSync();
                    }
                } catch (CommitFailedException | RebalanceInProgressException error) {
                    System.err.println("The group has rebalanced: " + error);
                }
            }
        }
    }
}
