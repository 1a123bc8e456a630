// Counts words with Kafka Streams, exactly once: the words are the last digits of the numbers in the input. Each new count is written to the
// output, so it has the counts 1, 2, 3 and so on of each word.

import java.util.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

public class WordCount {
    public static void main(String[] arguments) {
        String input = arguments[0], output = arguments[1], state = arguments[2], address = arguments[3], protocol = arguments[4];
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(input, Consumed.with(Serdes.ByteArray(), Serdes.String()))
            .mapValues(number -> number.substring(number.length() - 1))
            .groupBy((key, word) -> word, Grouped.with(Serdes.String(), Serdes.String()))
            .count()
            .toStream()
            .mapValues(String::valueOf)
            .to(output, Produced.with(Serdes.String(), Serdes.String()));
        Properties settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", address, "application.id", output, "state.dir", state, "processing.guarantee", "exactly_once_v2",
            "statestore.cache.max.bytes", 0, "commit.interval.ms", 200, "auto.offset.reset", "earliest",
            "producer.transaction.timeout.ms", 10_000, "group.protocol", protocol));
        if (protocol.equals("classic")) settings.putAll(Map.of("consumer.session.timeout.ms", Integer.getInteger("session.ms", 6000),
            "consumer.heartbeat.interval.ms", 500));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        // The check starts the program again.
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return null;
        });
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
