import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * A producer, and a consumer group, a share group and a streams group that read its topic. Arguments: a directory and the brokers.
 *
 * <p>Each line of the input is a command, and gets "ok" or the problems as a line of output. "join" adds a member to each group, "leave"
 * closes the oldest ones, and "check" waits until all groups have processed what was produced until now.
 */
public class LiveGroups {
    static final String TOPIC = "orders";
    static final Duration POLL = Duration.ofMillis(200);
    static final Queue<String> problems = new ConcurrentLinkedQueue<>();
    /** Records by their place, as "partition@offset". */
    static final Set<String> produced = ConcurrentHashMap.newKeySet(), committed = ConcurrentHashMap.newKeySet(),
        accepted = ConcurrentHashMap.newKeySet(), confirmed = ConcurrentHashMap.newKeySet();
    static final Map<Integer, Long> positions = new ConcurrentHashMap<>();
    static final Map<Integer, Object> owners = new ConcurrentHashMap<>();
    static final Map<String, Long> counts = new ConcurrentHashMap<>();
    static final AtomicLong confirmations = new AtomicLong();
    static String directory, brokers;

    static Properties settings(String... pairs) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", brokers);
        for (String pair : pairs) settings.put(pair.split("=")[0], pair.split("=")[1]);
        return settings;
    }

    static String place(ConsumerRecord<?, ?> record) {
        return record.partition() + "@" + record.offset();
    }

    /** A client with a thread of its own. */
    abstract static class Client extends Thread {
        volatile boolean closing;

        abstract void work() throws Exception;

        @Override public void run() {
            try {
                work();
            } catch (Exception error) {
                problems.add(getClass().getSimpleName() + " ended with " + error);
            }
        }
    }

    static class Sender extends Client {
        void work() throws Exception {
            var producer = new KafkaProducer<>(settings(), new StringSerializer(), new StringSerializer());
            for (long number = 0; ; number++) {
                RecordMetadata sent = producer.send(new ProducerRecord<>(TOPIC, (int) (number % 4), null, "k" + number % 7)).get();
                produced.add(sent.partition() + "@" + sent.offset());
                Thread.sleep(100);
            }
        }
    }

    /** Commits all that it has read before it polls again, so no record is read twice. */
    static class Reader extends Client implements ConsumerRebalanceListener {
        void work() {
            Properties settings = settings("group.id=consumer", "group.protocol=consumer", "auto.offset.reset=earliest", "enable.auto.commit=false");
            try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(new SubscriptionPattern("ord.*s"), this);
                while (!closing) {
                    var records = consumer.poll(POLL);
                    for (var record : records) {
                        Long before = positions.put(record.partition(), record.offset());
                        if (record.offset() != (before == null ? 0 : before + 1)) problems.add("the consumers read " + place(record) + " after " + before);
                    }
                    if (!records.isEmpty()) consumer.commitSync();
                    records.forEach(record -> committed.add(place(record)));
                }
            }
        }

        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            for (var each : partitions) if (owners.put(each.partition(), this) != null) problems.add(each + " has two owners");
        }

        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            partitions.forEach(each -> owners.remove(each.partition(), this));
        }

        public void onPartitionsLost(Collection<TopicPartition> partitions) {
            problems.add("a consumer has lost " + partitions);
            onPartitionsRevoked(partitions);
        }
    }

    /** Releases each third record once. An acknowledgement fails if the leader has moved, and then its record may come again. */
    static class Worker extends Client {
        void work() {
            Properties settings = settings("group.id=share", "share.acknowledgement.mode=explicit");
            try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(TOPIC));
                while (!closing) {
                    List<ConsumerRecord<String, String>> done = new ArrayList<>();
                    var records = consumer.poll(POLL);
                    for (var record : records) {
                        if (confirmed.contains(place(record))) problems.add(place(record) + " is delivered after its acceptance");
                        boolean releases = record.offset() % 3 == 0 && record.deliveryCount().orElseThrow() == 1;
                        consumer.acknowledge(record, releases ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                        if (!releases) done.add(record);
                    }
                    if (records.isEmpty()) continue;
                    Set<Integer> succeeded = new HashSet<>();
                    consumer.commitSync().forEach((partition, error) -> {
                        if (error.isEmpty()) succeeded.add(partition.partition());
                        else if (!(error.get() instanceof RetriableException)) System.err.println(partition + ": " + error.get());
                    });
                    for (var record : done) {
                        accepted.add(place(record));
                        if (succeeded.contains(record.partition()) && confirmed.add(place(record))) confirmations.incrementAndGet();
                    }
                }
            }
        }
    }

    /** Counts the values, which needs a repartition topic and a changelog. */
    static class Counter extends Client {
        void work() throws Exception {
            StreamsBuilder builder = new StreamsBuilder();
            builder.<String, String>stream(TOPIC).groupBy((key, value) -> value)
                .count(Materialized.as(Stores.inMemoryKeyValueStore("counts"))).toStream().foreach(counts::put);
            String serde = Serdes.StringSerde.class.getName();
            Properties settings = settings("application.id=streams", "group.protocol=streams", "state.dir=" + directory + "/" + getName(),
                "default.key.serde=" + serde, "default.value.serde=" + serde, "commit.interval.ms=500", "statestore.cache.max.bytes=0");
            try (KafkaStreams streams = new KafkaStreams(builder.build(), settings)) {
                streams.setUncaughtExceptionHandler(error -> {
                    problems.add("Streams ended with " + error);
                    return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
                });
                streams.start();
                while (!closing) Thread.sleep(100);
                streams.close(org.apache.kafka.streams.CloseOptions.groupMembershipOperation(
                    org.apache.kafka.streams.CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
            }
        }
    }

    static void await(String what, Supplier<Boolean> holds) throws InterruptedException {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(120);
        while (!holds.get() && problems.isEmpty()) {
            if (System.nanoTime() > deadline) problems.add("not within 120 s: " + what);
            Thread.sleep(100);
        }
    }

    static void check() throws InterruptedException {
        long before = produced.size(), confirmedBefore = confirmations.get();
        await("records are produced", () -> produced.size() >= before + 8);
        Set<String> all = Set.copyOf(produced);
        await("the consumers commit all records", () -> committed.containsAll(all));
        await("the share consumers accept all records", () -> accepted.containsAll(all) && confirmations.get() > confirmedBefore);
        await("Streams counts all records", () -> counts.values().stream().mapToLong(count -> count).sum() >= all.size());
    }

    public static void main(String[] arguments) throws Exception {
        directory = arguments[0];
        brokers = arguments[1];
        new Sender().start();
        Queue<List<Client>> members = new ArrayDeque<>();
        for (String command; (command = IO.readln()) != null; ) {
            switch (command) {
                case "join" -> {
                    List<Client> added = List.of(new Reader(), new Worker(), new Counter());
                    added.forEach(Thread::start);
                    members.add(added);
                }
                case "leave" -> {
                    members.element().forEach(client -> client.closing = true);
                    for (Client client : members.remove()) client.join();
                }
                default -> check();
            }
            System.out.println(problems.isEmpty() ? "ok" : String.join("; ", problems).replace('\n', ' '));
            problems.clear();
        }
        Runtime.getRuntime().halt(0);
    }
}
