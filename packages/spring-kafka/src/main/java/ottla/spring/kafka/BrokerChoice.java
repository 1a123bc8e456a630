package ottla.spring.kafka;

import java.util.Locale;
import java.util.Optional;
import ottla.OttlaBroker;

/** Whether Ottla or Spring's own broker runs in this JVM, and in which mode. */
final class BrokerChoice {
    private BrokerChoice() {}

    /** Empty if Ottla is to run. */
    static Optional<String> reasonForKafka() {
        Switch enabled = Switch.read("ottla.adapter.enabled", true);
        return enabled.isOn() ? OttlaBroker.whyUnavailable() : Optional.of(enabled.name() + " is false.");
    }

    static boolean isDev() {
        return Switch.read("ottla.adapter.dev", false).isOn();
    }

    /** {@code name} is that of the property or the variable that has decided. */
    private record Switch(String name, boolean isOn) {
        static Switch read(String property, boolean byDefault) {
            String name = property;
            String value = System.getProperty(property, "");
            if (value.isEmpty()) {
                // Gradle passes variables on to the JVM of the tests, but no properties.
                name = property.toUpperCase(Locale.ROOT).replace('.', '_');
                value = System.getenv().getOrDefault(name, "");
            }
            return new Switch(name, switch (value.strip().toLowerCase(Locale.ROOT)) {
                case "" -> byDefault;
                case "true" -> true;
                case "false" -> false;
                default -> throw new IllegalStateException(name + " must be true or false, not \"" + value + "\".");
            });
        }
    }
}
