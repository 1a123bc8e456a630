// The Java client as a load for bench/all. It takes commands on stdin, which bench/clients.py describes.

import java.io.*;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class Slices {
    static final Duration TIMEOUT = Duration.ofSeconds(30);
    // They take turns, so that none has to back off while the markers of its last transaction are written.
    static final int TRANSACTIONAL_PRODUCERS = 8;
    static final int RECORDS_PER_TRANSACTION = 10;

    final List<byte[]> values;
    final String mode;
    final String topic;
    final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
    KafkaConsumer<byte[], byte[]> consumer;

    interface Operation {
        void run(int number) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        List<byte[]> values;
        try (var file = new BufferedReader(new FileReader(arguments[0]))) {
            values = file.lines().map(line -> line.getBytes(StandardCharsets.UTF_8)).toList();
        }
        Map<String, Slices> sessions = new HashMap<>();
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] words = line.split(" ");
            String topic = words[1];
            String response = "{}";
            switch (words[0]) {
                case "open" -> sessions.put(topic, new Slices(values, words[2], topic, settings(words)));
                case "run" -> response = sessions.get(topic).run(Integer.parseInt(words[2]));
                case "close" -> sessions.remove(topic).close();
                default -> throw new IllegalArgumentException(line);
            }
            System.out.println(response);
        }
    }

    static Map<String, Object> settings(String[] words) {
        Map<String, Object> settings = new HashMap<>();
        Arrays.stream(words).skip(3).map(word -> word.split("=", 2)).forEach(pair -> settings.put(pair[0], pair[1]));
        return settings;
    }

    Slices(List<byte[]> values, String mode, String topic, Map<String, Object> settings) {
        this.values = values;
        this.mode = mode;
        this.topic = topic;
        if (mode.equals("transactions")) {
            for (int number = 0; number < TRANSACTIONAL_PRODUCERS; number++) {
                settings.put("transactional.id", topic + "-" + number);
                addProducer(settings).initTransactions();
            }
        } else if (!mode.equals("consume")) {
            addProducer(settings);
        }
        if (mode.equals("consume") || mode.equals("end-to-end")) {
            consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.assign(consumer.partitionsFor(topic).stream().map(each -> new TopicPartition(topic, each.partition())).toList());
            rewind();
        }
    }

    KafkaProducer<byte[], byte[]> addProducer(Map<String, Object> settings) {
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        producers.add(producer);
        return producer;
    }

    String run(int count) throws Exception {
        return switch (mode) {
            case "produce" -> allAtOnce(count, this::produce);
            case "consume" -> {
                rewind();
                yield allAtOnce(count, this::consume);
            }
            case "acknowledged" -> oneByOne(count, this::sendAndWait);
            case "end-to-end" -> oneByOne(count, number -> {
                sendAndWait(number);
                consume(1);
            });
            case "transactions" -> oneByOne(count, this::transact);
            default -> throw new IllegalArgumentException(mode);
        };
    }

    static String allAtOnce(int count, Operation operation) throws Exception {
        long begun = System.nanoTime();
        operation.run(count);
        return "{\"records_per_second\": " + count * 1e9 / (System.nanoTime() - begun) + "}";
    }

    static String oneByOne(int count, Operation operation) throws Exception {
        double[] millis = new double[count];
        for (int number = 0; number < count; number++) {
            long begun = System.nanoTime();
            operation.run(number);
            millis[number] = (System.nanoTime() - begun) / 1e6;
        }
        Arrays.sort(millis);
        return "{\"p50\": " + millis[count / 2] + ", \"p99\": " + millis[count * 99 / 100] + "}";
    }

    ProducerRecord<byte[], byte[]> record(int number) {
        return new ProducerRecord<>(topic, values.get(number % values.size()));
    }

    void produce(int count) throws Exception {
        var producer = producers.get(0);
        var failure = new AtomicReference<Exception>();
        Callback callback = (metadata, error) -> failure.compareAndSet(null, error);
        for (int number = 0; number < count; number++) producer.send(record(number), callback);
        producer.flush();
        if (failure.get() != null) throw failure.get();
    }

    void sendAndWait(int number) throws Exception {
        producers.get(0).send(record(number)).get();
    }

    void transact(int number) {
        var producer = producers.get(number % producers.size());
        producer.beginTransaction();
        for (int sent = 0; sent < RECORDS_PER_TRANSACTION; sent++) producer.send(record(number + sent));
        producer.commitTransaction();
    }

    void rewind() {
        for (TopicPartition partition : consumer.assignment()) consumer.seek(partition, 0);
    }

    void consume(int count) {
        int received = 0;
        while (received < count) {
            int polled = consumer.poll(TIMEOUT).count();
            if (polled == 0) break;
            received += polled;
        }
        if (received != count) throw new IllegalStateException("received " + received + " of " + count + " records");
    }

    void close() {
        producers.forEach(KafkaProducer::close);
        if (consumer != null) consumer.close();
    }
}
