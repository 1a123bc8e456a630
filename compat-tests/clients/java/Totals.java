// Counts the orders of each city with Kafka Streams, exactly once, on two threads that share the partitions of their repartition topic.
// Arguments: the bootstrap server, the registry's URL, state.dir and the group protocol. Each new count is written to the topic `totals`.

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.URI;
import java.nio.ByteBuffer;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

public class Totals {
    private static final Map<Integer, Schema> SCHEMAS = new ConcurrentHashMap<>();

    private static Schema fetch(String registry, int id) {
        try (InputStream body = URI.create(registry + "/schemas/ids/" + id).toURL().openStream()) {
            return new Schema.Parser().parse(new ObjectMapper().readTree(body).get("schema").asText());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private static String city(String registry, byte[] order) {
        Schema schema = SCHEMAS.computeIfAbsent(ByteBuffer.wrap(order).getInt(1), id -> fetch(registry, id));
        try {
            var decoder = DecoderFactory.get().binaryDecoder(order, 5, order.length - 5, null);
            return new GenericDatumReader<GenericRecord>(schema).read(null, decoder).get("city").toString();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    public static void main(String[] arguments) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream("orders", Consumed.with(Serdes.ByteArray(), Serdes.ByteArray()))
            .mapValues(order -> city(arguments[1], order))
            .groupBy((key, city) -> city, Grouped.with("cities", Serdes.String(), Serdes.String()))
            .count(Materialized.as("counts"))
            .toStream()
            .mapValues(String::valueOf)
            .to("totals", Produced.with(Serdes.String(), Serdes.String()));
        Properties settings = new Properties();
        settings.putAll(Map.of("application.id", "shop", "bootstrap.servers", arguments[0], "state.dir", arguments[2], "group.protocol", arguments[3],
            "processing.guarantee", "exactly_once_v2", "num.stream.threads", 2, "statestore.cache.max.bytes", 0, "default.dsl.store", "in_memory"));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return null;
        });
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
