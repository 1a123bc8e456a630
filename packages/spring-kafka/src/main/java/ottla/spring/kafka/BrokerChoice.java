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

    static Optional<String> seed() {
        return Optional.of(valueOf("ottla.adapter.seed")).filter(folder -> !folder.isEmpty());
    }

    /** The property if it is set, or else its variable: Gradle passes variables on to the JVM of the tests, but no properties. */
    private static String source(String property) {
        return System.getProperty(property, "").isEmpty() ? property.toUpperCase(Locale.ROOT).replace('.', '_') : property;
    }

    private static String valueOf(String property) {
        String name = source(property);
        return name.equals(property) ? System.getProperty(name) : System.getenv().getOrDefault(name, "");
    }

    /** {@code name} is that of the property or the variable that has decided. */
    private record Switch(String name, boolean isOn) {
        static Switch read(String property, boolean byDefault) {
            String name = source(property);
            String value = valueOf(property);
            return new Switch(name, switch (value.strip().toLowerCase(Locale.ROOT)) {
                case "" -> byDefault;
                case "true" -> true;
                case "false" -> false;
                default -> throw new IllegalStateException(name + " must be true or false, not \"" + value + "\".");
            });
        }
    }
}
