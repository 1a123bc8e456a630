package ottla.spring.kafka;

import java.io.File;
import java.io.UncheckedIOException;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.springframework.beans.factory.BeanNameAware;
import ottla.OttlaBroker;
import ottla.spring.OttlaKafkaBroker;

/** What runs in place of {@code EmbeddedKafkaKraftBroker}. Public only for that stand-in. */
public class KraftBroker extends OttlaKafkaBroker implements BeanNameAware {
    /** Null if Ottla is to run. */
    private final String reasonForKafka;
    private boolean isBean;

    protected KraftBroker(int count, int partitions, String... topics) {
        super(count, partitions, topics);
        reasonForKafka = StandIns.reasonForKafka(count).orElse(null);
        if (reasonForKafka != null && StandIns.hasKafkasServer()) {
            warn("The embedded Kafka with " + count + " brokers is not replaced: " + reasonForKafka);
        }
    }

    /** A stand-in that has kept Spring's code asks this at the beginning of each public method. */
    protected final boolean needsKafka() {
        return reasonForKafka != null;
    }

    @Override
    public synchronized void afterPropertiesSet() {
        if (ottla() == null) {
            if (needsKafka()) {
                throw new IllegalStateException(reasonForKafka
                        + " The embedded Kafka cannot run, because its server is not on the class path: remove the exclusions from spring-kafka-test.");
            }
            super.afterPropertiesSet();
            System.getLogger("ottla").log(System.Logger.Level.INFO, "Ottla runs in place of the embedded Kafka, at " + getBrokersAsString());
            if (!isBean) {
                StandIns.WITHOUT_CONTEXT.add(ottla());
            }
        }
    }

    @Override
    protected OttlaBroker startOttla(int[] ports, Map<String, Object> given) {
        Map<String, Object> properties = new HashMap<>(given);
        if (ReplacedKafka.onClassPath() != ReplacedKafka.VERSION_4) {
            properties.putIfAbsent("ottla.kafka3.enable", true);
        }
        if (BrokerChoice.isDev()) {
            properties.putIfAbsent("ottla.dev.enable", true);
        }
        BrokerChoice.seed().ifPresent(folder -> properties.putIfAbsent("ottla.seed.dir", folder));
        if (!replacesTestKit()) {
            return super.startOttla(ports, properties);
        }
        // Tests may rely on Ottla obeying what the test kit ignores, so that comes first. Only a start can tell, without a race,
        // whether a port or a directory is free.
        try {
            boolean hasOldData = hasOldData(properties);
            OttlaBroker broker = super.startOttla(ports, properties);
            if (hasOldData) {
                warn("log.dirs has the data of an earlier broker. Remove that property to begin without records, as the embedded Kafka does.");
            }
            return broker;
        } catch (UncheckedIOException | IllegalArgumentException failure) {
            return startAsTestKit(ports, properties, failure);
        }
    }

    /** See {@link ReplacedKafka}. */
    boolean replacesTestKit() {
        return true;
    }

    private OttlaBroker startAsTestKit(int[] ports, Map<String, Object> properties, RuntimeException failure) {
        Map<String, Object> effective = ReplacedKafka.onClassPath().effective(properties);
        Set<String> ignored = new TreeSet<>(properties.keySet());
        ignored.removeIf(key -> properties.get(key).equals(effective.get(key)));
        if (Arrays.stream(ports).anyMatch(port -> port != 0)) {
            ignored.add("ports");
        }
        // On another port, it would send its clients to whoever has the advertised one.
        boolean wouldMisdirect = properties.containsKey("advertised.listeners") && (ignored.contains("ports") || ignored.contains("listeners"));
        if (ignored.isEmpty() || wouldMisdirect || Thread.currentThread().isInterrupted()) {
            throw failure;
        }
        OttlaBroker broker = super.startOttla(new int[] {0}, effective);
        // The lines before the last one are the log of the start.
        String reason = failure.getMessage().substring(failure.getMessage().lastIndexOf('\n') + 1);
        warn("Ottla has chosen its own " + String.join(", ", ignored) + ", as the embedded Kafka does. The test's values gave: " + reason);
        return broker;
    }

    private static boolean hasOldData(Map<String, Object> properties) {
        Object directories = properties.get("log.dirs");
        return directories != null && Arrays.stream(directories.toString().split(",")).anyMatch(each -> new File(each.strip(), "meta.properties").exists());
    }

    static void warn(String message) {
        System.getLogger("ottla").log(System.Logger.Level.WARNING, message);
    }

    /** The broker of a context is reported on by ottla-test, and only for the tests of that context. */
    @Override
    public synchronized void setBeanName(String name) {
        isBean = true;
        endReports();
    }

    @Override
    public void destroy() {
        List<OttlaBroker> closedInTest = StandIns.CLOSED_IN_TEST.get();
        if (closedInTest != null && StandIns.WITHOUT_CONTEXT.contains(ottla())) {
            closedInTest.add(ottla());
        }
        endReports();
        super.destroy();
    }

    private void endReports() {
        if (ottla() != null) {
            StandIns.WITHOUT_CONTEXT.remove(ottla());
        }
    }
}
