package ottla;

import com.grack.nanojson.JsonObject;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/** Failures on demand: the rules, actions and recent requests of a broker or a cluster. Actions return when they are done. */
public interface Faults {
    /** The address of the JSON API, for {@code ottla faults --url}. */
    String url();

    /** The header {@code Authorization} for a secured broker, or null. */
    default String authorization() {
        return null;
    }

    /** Begins a rule for the requests of an API, such as {@code "Produce"}. */
    default RuleBuilder on(String api) {
        return new RuleBuilder(control(), api);
    }

    /** Removes all rules. Fails the test if one never fired and is not {@link RuleBuilder#optional}. */
    default void clearRules() {
        removeRules(() -> control().call("DELETE", "rules", null));
    }

    /** The recent requests of clients, oldest first. */
    default List<Request> requests() {
        return list("requests").map(Request::parse).toList();
    }

    /** Those of one API. */
    default List<Request> requests(String api) {
        return requests().stream().filter(request -> request.api().equals(api)).toList();
    }

    default void clearRequests() {
        control().call("DELETE", "requests", null);
    }

    /** Begins a rebalance. Members learn of it with their next heartbeat. */
    default void rebalance(String group) {
        act("rebalance", Map.of("group", group));
    }

    /** Ends the session of the member with this member id, instance id or client id. */
    default void expireMember(String group, String member) {
        act("expire-member", Map.of("group", group, "member", member));
    }

    /** Ends the sessions of all members. */
    default void expireMembers(String group) {
        act("expire-member", Map.of("group", group));
    }

    /** Aborts the open transaction as if its time were up. */
    default void timeOutTransaction(String transactionalId) {
        act("time-out-transaction", Map.of("transactional_id", transactionalId));
    }

    /** Deletes what is beyond the topic's {@code retention.ms} or {@code retention.bytes}. */
    default void runRetention(String topic) {
        act("run-retention", Map.of("topic", topic));
    }

    /** Compacts a topic whose {@code cleanup.policy} says so. */
    default void runCompaction(String topic) {
        act("run-compaction", Map.of("topic", topic));
    }

    /** Deletes all records, groups, rules and recent requests. Only the topics at start remain. */
    default void reset() {
        removeRules(() -> act("reset", Map.of()));
    }

    /** The reset for clients that stay alive: all topics keep their ids and offsets, and lose only their records. */
    default void resetKeepingTopics() {
        removeRules(() -> act("reset", Map.of("keep_topics", true)));
    }

    /** Makes another in-sync replica the leader; returns its id. */
    default int moveLeader(String topic, int partition) {
        return act("move-leader", Map.of("topic", topic, "partition", partition)).getInt("leader");
    }

    /** Makes this node the leader. */
    default void moveLeader(String topic, int partition, int node) {
        act("move-leader", Map.of("topic", topic, "partition", partition, "node", node));
    }

    /** The nodes of a cluster. */
    default List<Node> nodes() {
        return list("nodes").map(Node::parse).toList();
    }

    /** Ends the process of a node with SIGKILL. */
    default void killNode(int node) {
        act("kill-node", Map.of("node", node));
    }

    /** Stops it with SIGSTOP: its connections stay open, and it responds to nothing. */
    default void pauseNode(int node) {
        act("pause-node", Map.of("node", node));
    }

    default void resumeNode(int node) {
        act("resume-node", Map.of("node", node));
    }

    /** Starts it again, and waits until it serves. A node that runs is first shut down. */
    default void restartNode(int node) {
        act("restart-node", Map.of("node", node));
    }

    private void removeRules(Runnable removal) {
        List<JsonObject> unfired = control().call("GET", "unfired", null).getArray("rules").stream().map(JsonObject.class::cast).toList();
        removal.run();
        Rule.failUnfired(unfired);
    }

    private JsonObject act(String action, Map<String, Object> fields) {
        return control().call("POST", "actions/" + action, fields);
    }

    private Stream<JsonObject> list(String name) {
        return control().call("GET", name, null).getArray(name).stream().map(JsonObject.class::cast);
    }

    private ControlClient control() {
        return new ControlClient(url(), authorization());
    }
}
