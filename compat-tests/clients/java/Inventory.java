import java.io.FileReader;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.DescribeConfigsOptions;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Prints all that a client sees of a cluster's topics, except offsets. Each line begins with its topic. Argument: a file of client settings. */
public class Inventory {
    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        try (var file = new FileReader(arguments[0])) {
            settings.load(file);
        }
        settings.putAll(Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest", "allow.auto.create.topics", "false"));
        try (var admin = Admin.create(settings); var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            Map<TopicPartition, List<Long>> offsets = new HashMap<>();
            for (var topic : admin.describeTopics(admin.listTopics().names().get()).allTopicNames().get().values()) {
                System.out.println(topic.name() + " partitions " + topic.partitions().size());
                topic.partitions().forEach(it -> offsets.put(new TopicPartition(topic.name(), it.partition()), new ArrayList<>()));
                var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic.name());
                for (var entry : admin.describeConfigs(List.of(resource), new DescribeConfigsOptions().includeSynonyms(true)).all().get().get(resource).entries()) {
                    boolean isOwn = entry.source() == ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG;
                    String value = entry.value();
                    // A seeded topic reports that it keeps its records, and has its own retention only as a synonym.
                    if (entry.name().equals("retention.ms")) {
                        value = isOwn ? entry.synonyms().get(0).value() : "that of the broker";
                    }
                    System.out.println(topic.name() + " setting " + entry.name() + "=" + value + " " + isOwn);
                }
            }
            consumer.assign(offsets.keySet());
            var ends = consumer.endOffsets(offsets.keySet());
            while (ends.entrySet().stream().anyMatch(end -> consumer.position(end.getKey()) < end.getValue())) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    var seen = offsets.get(new TopicPartition(record.topic(), record.partition()));
                    System.out.println(record.topic() + " record " + record.partition() + " " + seen.size() + " " + describe(record));
                    seen.add(record.offset());
                }
            }
            for (var group : admin.listGroups().all().get()) {
                admin.listConsumerGroupOffsets(group.groupId()).partitionsToOffsetAndMetadata().get().forEach((at, committed) -> {
                    long unread = offsets.get(at).stream().filter(it -> it >= committed.offset()).count();
                    System.out.println(at.topic() + " unread " + at.partition() + " " + unread + " " + group.groupId());
                });
            }
        }
    }

    private static String describe(ConsumerRecord<byte[], byte[]> record) throws Exception {
        var text = new StringBuilder(record.timestampType() + " " + record.timestamp() + " " + hash(record.key()) + " " + hash(record.value()));
        for (var header : record.headers()) {
            text.append(' ').append(header.key()).append('=').append(hash(header.value()));
        }
        return text.toString();
    }

    private static String hash(byte[] bytes) throws Exception {
        return bytes == null ? "null" : HexFormat.of().formatHex(MessageDigest.getInstance("MD5").digest(bytes));
    }
}
