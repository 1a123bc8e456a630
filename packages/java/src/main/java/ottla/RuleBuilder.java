package ottla;

import java.math.BigDecimal;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;

/** Which requests a rule applies to, and how often: by default all, always. The effect comes last, and adds the rule. */
public final class RuleBuilder {
    private final Map<String, Object> fields = new LinkedHashMap<>();
    private final ControlClient control;

    RuleBuilder(ControlClient control, String api) {
        this.control = control;
        fields.put("api", api);
    }

    public RuleBuilder topic(String topic) {
        return set("topic", topic);
    }

    public RuleBuilder partition(int partition) {
        return set("partition", partition);
    }

    public RuleBuilder group(String group) {
        return set("group", group);
    }

    public RuleBuilder transactionalId(String transactionalId) {
        return set("transactional_id", transactionalId);
    }

    public RuleBuilder clientId(String clientId) {
        return set("client_id", clientId);
    }

    /** Only requests to the broker with this id. */
    public RuleBuilder node(int node) {
        return set("node", node);
    }

    /** Lets so many matching requests pass first. */
    public RuleBuilder skip(int requests) {
        return set("skip", requests);
    }

    public RuleBuilder times(int times) {
        return set("times", times);
    }

    /** The same seed fires on the same matching requests. */
    public RuleBuilder probability(double probability, long seed) {
        return set("probability", probability).set("seed", new BigDecimal(Long.toUnsignedString(seed)));
    }

    /** Lets the test pass although the rule never fires. */
    public RuleBuilder optional() {
        return set("optional", true);
    }

    /** Responds with an error, such as {@code "NOT_LEADER_OR_FOLLOWER"}, instead of carrying out the request. */
    public Rule fail(String error) {
        return add(Map.of("effect", "error", "error", error));
    }

    /** Carries out the request, and then responds with an error. */
    public Rule failAfter(String error) {
        return add(Map.of("effect", "error_after", "error", error));
    }

    /** Carries out the request, and delays its response. */
    public Rule delay(Duration delay) {
        return add(Map.of("effect", "delay", "delay_ms", delay.toMillis()));
    }

    /** Closes the connection instead of carrying out the request. */
    public Rule disconnect() {
        return add(Map.of("effect", "disconnect"));
    }

    /** Carries out the request, and closes the connection instead of responding. */
    public Rule loseResponse() {
        return add(Map.of("effect", "lose_response"));
    }

    private RuleBuilder set(String field, Object value) {
        fields.put(field, value);
        return this;
    }

    private Rule add(Map<String, Object> effect) {
        Map<String, Object> rule = new LinkedHashMap<>(fields);
        rule.putAll(effect);
        return new Rule(control, control.call("POST", "rules", rule).getLong("id"));
    }
}
