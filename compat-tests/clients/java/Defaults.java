import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.Stores;

/** Consumers and Kafka Streams with their default timers. rig/default_clients.py describes the input and the output. */
public class Defaults {
    static final Duration POLL = Duration.ofMillis(100);

    public static void main(String[] arguments) {
        String kind = arguments[0];
        String address = arguments[1];
        String name = arguments[2];
        System.out.println("ready");
        int consumers = Integer.parseInt(IO.readln());
        var closing = CompletableFuture.runAsync(IO::readln);
        switch (kind) {
            case "share" -> share(address, name, closing);
            case "streams" -> stream(address, name, "streams", closing);
            case "streams-classic" -> stream(address, name, "classic", closing);
            default -> consumeOnThreads(consumers, () -> consume(address, name, kind, closing));
        }
        System.out.println("closed");
    }

    /** Runs each consumer on a thread of its own, as Spring's `concurrency` does. */
    static void consumeOnThreads(int count, Runnable consumer) {
        var running = new CompletableFuture<?>[count];
        for (int index = 0; index < count; index++) {
            running[index] = CompletableFuture.runAsync(consumer, task -> new Thread(task).start());
        }
        CompletableFuture.allOf(running).join();
    }

    static void handle(int partition, String value, Runnable commit) {
        System.out.println(partition);
        if (!value.equals("record")) {
            System.out.println(value);
        }
        if (value.equals("breakpoint")) {
            breakpoint(commit);
        }
    }

    /** A debugger stops here. */
    static void breakpoint(Runnable commit) {
        try {
            commit.run();
            System.out.println("committed");
        } catch (KafkaException error) {
            System.out.println(error);
        }
    }

    static void consume(String address, String name, String protocol, CompletableFuture<Void> closing) {
        Map<String, Object> settings = Map.of("bootstrap.servers", address, "group.id", name, "group.protocol", protocol);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(name));
            while (!closing.isDone()) {
                consumer.poll(POLL).forEach(record -> handle(record.partition(), record.value(), consumer::commitSync));
            }
        }
    }

    static void share(String address, String name, CompletableFuture<Void> closing) {
        Map<String, Object> settings = Map.of("bootstrap.servers", address, "group.id", name);
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(name));
            while (!closing.isDone()) {
                consumer.poll(POLL).forEach(record -> System.out.println(record.partition()));
            }
        }
    }

    /** Its changelog has the replicas of the variable REPLICAS, of which two must be in sync. */
    static void stream(String address, String name, String protocol, CompletableFuture<Void> closing) {
        var topology = new Topology().addSource("source", new StringDeserializer(), new StringDeserializer(), name)
                .addProcessor("printer", Printer::new, "source")
                .addStateStore(Stores.keyValueStoreBuilder(Stores.inMemoryKeyValueStore("store"), Serdes.String(), Serdes.String()), "printer");
        var settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", address, "application.id", name, "group.protocol", protocol, "state.dir", "state-" + UUID.randomUUID(),
                "replication.factor", System.getenv("REPLICAS"), "topic.min.insync.replicas", "2"));
        try (var streams = new KafkaStreams(topology, settings)) {
            streams.start();
            closing.join();
        }
    }

    static class Printer extends ContextualProcessor<String, String, Void, Void> {
        @Override
        public void process(Record<String, String> record) {
            handle(context().taskId().partition(), record.value(), context()::commit);
        }
    }
}
