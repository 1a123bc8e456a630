package ottla.spring.kafka;

import java.util.Locale;
import java.util.Optional;
import ottla.OttlaBroker;

/** Whether Ottla or Spring's own broker runs in this JVM. */
final class BrokerChoice {
    private static final String PROPERTY = "ottla.adapter.enabled";
    /** Gradle passes variables on to the JVM of the tests, but no properties. */
    private static final String VARIABLE = "OTTLA_ADAPTER_ENABLED";

    private BrokerChoice() {}

    /** Empty if Ottla is to run. */
    static Optional<String> reasonForKafka() {
        String name = PROPERTY;
        String value = System.getProperty(PROPERTY, "");
        if (value.isEmpty()) {
            name = VARIABLE;
            value = System.getenv().getOrDefault(VARIABLE, "");
        }
        return switch (value.strip().toLowerCase(Locale.ROOT)) {
            case "", "true" -> OttlaBroker.whyUnavailable();
            case "false" -> Optional.of(name + " is false.");
            default -> throw new IllegalStateException(name + " must be true or false, not \"" + value + "\".");
        };
    }
}
