// The group columns of the Java rows, for all versions of the client. rig/group_columns.py describes the input and the output.

import java.time.Duration;
import java.util.*;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Members {
    static final Duration POLL = Duration.ofMillis(100);
    static final boolean BEFORE_4_0 = Members.class.getResource("/org/apache/kafka/clients/consumer/SubscriptionPattern.class") == null;

    record Join(String protocol, String address, String group, String topic, String pattern, String instance, String assignor) {}

    interface Member {
        /** Returns the words of the answer to a command. */
        List<String> run(String command, List<String> arguments) throws Exception;
    }

    public static void main(String[] arguments) {
        serve(join -> join.protocol.equals("share") ? new ShareMember(join) : new ConsumerMember(join));
    }

    static void serve(Function<Join, Member> join) {
        Map<String, Member> members = new HashMap<>();
        for (String line; (line = IO.readln()) != null; ) {
            String[] f = line.split("\t", -1);
            try {
                List<String> words = List.of();
                if (f[0].equals("join")) members.put(f[1], join.apply(new Join(f[2], f[3], f[4], f[5], f[6], f[7], f[8])));
                else words = members.get(f[1]).run(f[0], List.of(f).subList(2, f.length));
                System.out.println("ok\t" + String.join(" ", words));
            } catch (Throwable error) {
                while (error.getCause() != null) error = error.getCause();
                System.out.println("error\t" + error.getClass().getSimpleName() + ": " + String.valueOf(error.getMessage()).replace('\n', ' '));
            }
        }
    }

    static Map<String, Object> settings(Join join) {
        return new HashMap<>(Map.of("bootstrap.servers", join.address, "group.id", join.group, "fetch.max.wait.ms", 100,
            "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class));
    }

    static String word(ConsumerRecord<?, ?> record, int deliveryCount) {
        return record.topic() + ":" + record.partition() + ":" + record.offset() + ":" + deliveryCount;
    }

    static class ConsumerMember implements Member {
        final KafkaConsumer<String, String> consumer;

        ConsumerMember(Join join) {
            Map<String, Object> settings = settings(join);
            settings.putAll(Map.of("group.protocol", join.protocol, "auto.offset.reset", "earliest", "enable.auto.commit", false));
            if (join.protocol.equals("classic")) settings.put("heartbeat.interval.ms", 200);
            if (!join.instance.isEmpty()) settings.put("group.instance.id", join.instance);
            if (!join.assignor.isEmpty()) settings.put("group.remote.assignor", join.assignor);
            consumer = new KafkaConsumer<>(settings);
            if (join.pattern.isEmpty()) consumer.subscribe(List.of(join.topic));
            else if (BEFORE_4_0) consumer.subscribe(java.util.regex.Pattern.compile(join.pattern));
            else consumer.subscribe(new SubscriptionPattern(join.pattern));
        }

        public List<String> run(String command, List<String> arguments) {
            List<String> words = new ArrayList<>();
            switch (command) {
                case "poll" -> consumer.poll(POLL).forEach(record -> words.add(word(record, 0)));
                case "assignment" -> consumer.assignment().forEach(each -> words.add(each.topic() + ":" + each.partition()));
                case "commit" -> consumer.commitSync();
                default -> consumer.close();
            }
            return words;
        }
    }

    static class ShareMember implements Member {
        final KafkaShareConsumer<String, String> consumer;
        final List<ConsumerRecord<String, String>> polled = new ArrayList<>();

        ShareMember(Join join) {
            Map<String, Object> settings = settings(join);
            settings.put("share.acknowledgement.mode", "explicit");
            consumer = new KafkaShareConsumer<>(settings);
            consumer.subscribe(List.of(join.topic));
        }

        public List<String> run(String command, List<String> arguments) {
            switch (command) {
                case "poll" -> {
                    polled.clear();
                    consumer.poll(POLL).forEach(polled::add);
                    return polled.stream().map(record -> word(record, record.deliveryCount().orElseThrow())).toList();
                }
                case "acknowledge" -> acknowledge(arguments);
                default -> consumer.close();
            }
            return List.of();
        }

        void acknowledge(List<String> types) {
            for (int at = 0; at < types.size(); at++) consumer.acknowledge(polled.get(at), AcknowledgeType.valueOf(types.get(at).toUpperCase(Locale.ROOT)));
            consumer.commitSync().values().forEach(result -> result.ifPresent(error -> { throw error; }));
            // A renewed record can be acknowledged again when a poll has returned it again.
            if (types.contains("renew")) while (run("poll", List.of()).isEmpty()) {}
        }
    }
}
