// The group columns of Kafka Streams: each member is an instance of an application that counts keys. rig/group_columns.py describes the input
// and the output.

import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.Stores;

public class StreamsMembers implements Members.Member {
    final BlockingQueue<String> counts = new LinkedBlockingQueue<>();
    final KafkaStreams streams;
    volatile Throwable failure;

    public static void main(String[] arguments) {
        Members.serve(StreamsMembers::new);
    }

    StreamsMembers(Members.Join join) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(join.topic(), Consumed.with(Serdes.String(), Serdes.String()))
            .groupBy((key, value) -> key.toUpperCase(Locale.ROOT), Grouped.with("keys", Serdes.String(), Serdes.String()))
            .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts")).withCachingDisabled())
            .toStream()
            .foreach((key, count) -> counts.add(key + ":" + count));
        Properties settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", join.address(), "application.id", join.group(), "group.protocol", "streams",
            "state.dir", "state-" + UUID.randomUUID(), "commit.interval.ms", 200));
        streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            failure = error;
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
    }

    public List<String> run(String command, List<String> arguments) throws Exception {
        if (failure != null) throw new ExecutionException(failure);
        List<String> words = new ArrayList<>();
        switch (command) {
            case "poll" -> {
                Thread.sleep(Members.POLL.toMillis());
                counts.drainTo(words);
            }
            case "assignment" -> streams.metadataForLocalThreads().forEach(thread -> {
                thread.activeTasks().forEach(task -> words.add(task.taskId() + ":active"));
                thread.standbyTasks().forEach(task -> words.add(task.taskId() + ":standby"));
            });
            default -> streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
        }
        return words;
    }
}
