// Joins each order with its customer's city, from a global table, and counts the orders of each city with Kafka Streams.
// Arguments: the bootstrap server and state.dir. Each new count is written to the topic `totals`.

import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.GlobalKTable;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;

public class Lookups {
    public static void main(String[] arguments) {
        StreamsBuilder builder = new StreamsBuilder();
        GlobalKTable<String, String> customers = builder.globalTable("customers");
        KStream<String, String> orders = builder.stream("orders");
        orders.leftJoin(customers, (key, customer) -> customer, (customer, city) -> city == null ? "unknown" : city)
            .groupBy((key, city) -> city)
            .count(Materialized.as("counts"))
            .toStream()
            .mapValues(count -> Long.toString(count))
            .to("totals");
        Properties settings = new Properties();
        settings.putAll(Map.of("application.id", "shop", "bootstrap.servers", arguments[0], "state.dir", arguments[1],
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class,
            "processing.guarantee", "exactly_once_v2", "statestore.cache.max.bytes", 0, "default.dsl.store", "in_memory"));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
