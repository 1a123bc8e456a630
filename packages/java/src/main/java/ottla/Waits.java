package ottla;

import java.time.Duration;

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
}
