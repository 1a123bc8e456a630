package ottla;

import java.time.Duration;
import java.util.List;

/**
 * Waits for the application under test, in place of a sleep.
 *
 * <p>After the timeout, which is at most five minutes, an {@link AssertionError} has the reason and the broker's report.
 */
public interface Waits {
    Duration DEFAULT_TIMEOUT = Duration.ofSeconds(30);

    /** Until the group has its partitions. A record that is sent afterwards arrives, also with {@code auto.offset.reset=latest}. */
    default void awaitAssignment(String group) throws InterruptedException {
        awaitAssignment(group, DEFAULT_TIMEOUT);
    }

    default void awaitAssignment(String group, Duration timeout) throws InterruptedException {
        awaitAssignment(group, 1, null, timeout);
    }

    /** Until it has at least so many members, and all partitions of {@code topic} unless that is null. */
    void awaitAssignment(String group, int members, String topic, Duration timeout) throws InterruptedException;

    /** Until the group has committed all records of its topics. Only those count that the broker has, so wait for the producer first. */
    default void awaitCommit(String group) throws InterruptedException {
        awaitCommit(group, DEFAULT_TIMEOUT);
    }

    default void awaitCommit(String group, Duration timeout) throws InterruptedException {
        awaitCommit(group, null, timeout);
    }

    /** Until it has committed those of {@code topic}, or with null those of all its topics. */
    void awaitCommit(String group, String topic, Duration timeout) throws InterruptedException;

    /** Until the topic has at least so many records that a consumer with {@code read_committed} would get. */
    default void awaitRecords(String topic, long count) throws InterruptedException {
        awaitRecords(topic, count, DEFAULT_TIMEOUT);
    }

    void awaitRecords(String topic, long count, Duration timeout) throws InterruptedException;

    /** Counts only the records since the test began, with its {@code @BeforeEach}. It needs the JUnit extension or an annotation for Spring. */
    default void awaitRecordsInThisTest(String topic, long count) throws InterruptedException {
        awaitRecordsInThisTest(topic, count, DEFAULT_TIMEOUT);
    }

    // This and the other bodies that throw keep a project's own implementations compiling.
    default void awaitRecordsInThisTest(String topic, long count, Duration timeout) throws InterruptedException {
        throw new UnsupportedOperationException();
    }

    /** Returns the records that a consumer with {@code read_committed} would get, ordered by partition and offset, and decoded with the registry. */
    default List<TopicRecord> records(String topic) throws InterruptedException {
        return records(RecordQuery.topic(topic));
    }

    /** Returns those that the query selects. With {@link RecordQuery#count}, it first waits for them. */
    default List<TopicRecord> records(RecordQuery query) throws InterruptedException {
        throw new UnsupportedOperationException();
    }

    /** Where the topic ends now, for {@link #awaitRecordsAfter}. It need not exist yet. */
    default String mark(String topic) {
        throw new UnsupportedOperationException();
    }

    /** Counts only the records after a {@link #mark}. */
    default void awaitRecordsAfter(String topic, long count, String mark) throws InterruptedException {
        awaitRecordsAfter(topic, count, mark, DEFAULT_TIMEOUT);
    }

    default void awaitRecordsAfter(String topic, long count, String mark, Duration timeout) throws InterruptedException {
        throw new UnsupportedOperationException();
    }
}
