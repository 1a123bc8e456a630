import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.Stores;

/**
 * Adds up each customer's orders. The cache merges updates, so their number varies between runs.
 * It is correct with the argument exactly_once_v2. With at_least_once, the bug is that it adds an order twice after a crash.
 */
public final class Totals {
    public static void main(String[] arguments) {
        var settings = new Properties();
        settings.put("bootstrap.servers", Orders.BROKER);
        settings.put("application.id", "totals");
        settings.put("processing.guarantee", arguments[0]);
        // With at_least_once, the default is 30 seconds.
        settings.put("commit.interval.ms", "100");
        settings.put("state.dir", "state");

        // A store on disk would carry its totals from one run into the next.
        var store = Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("cents")).withKeySerde(Serdes.String()).withValueSerde(Serdes.Long());
        var builder = new StreamsBuilder();
        builder.stream("orders", Consumed.with(Serdes.String(), Serdes.String()))
            .mapValues(Orders::parse)
            .filter((customer, order) -> order != null)
            .groupByKey()
            .aggregate(() -> 0L, (customer, order, total) -> total + order.get("cents").asLong(), store)
            .toStream()
            .mapValues(total -> "{\"total\":" + total + "}")
            .to("totals", Produced.with(Serdes.String(), Serdes.String()));

        var streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            System.err.println("Replacing the thread: " + error);
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
