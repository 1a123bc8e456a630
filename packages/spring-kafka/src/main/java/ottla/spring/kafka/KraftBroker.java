package ottla.spring.kafka;

import org.springframework.beans.factory.BeanNameAware;
import ottla.spring.OttlaKafkaBroker;

/** What runs in place of {@code EmbeddedKafkaKraftBroker}. Public only for that stand-in. */
public class KraftBroker extends OttlaKafkaBroker implements BeanNameAware {
    private boolean isBean;

    protected KraftBroker(int count, int partitions, String... topics) {
        super(count, partitions, topics);
    }

    @Override
    public synchronized void afterPropertiesSet() {
        if (ottla() == null) {
            StandIns.requireOttla();
            super.afterPropertiesSet();
            System.getLogger("ottla").log(System.Logger.Level.INFO, "Ottla runs in place of the embedded Kafka, at " + getBrokersAsString());
            if (!isBean) {
                StandIns.WITHOUT_CONTEXT.add(ottla());
            }
        }
    }

    /** The broker of a context is reported on by ottla-test, and only for the tests of that context. */
    @Override
    public synchronized void setBeanName(String name) {
        isBean = true;
        endReports();
    }

    @Override
    public void destroy() {
        endReports();
        super.destroy();
    }

    private void endReports() {
        if (ottla() != null) {
            StandIns.WITHOUT_CONTEXT.remove(ottla());
        }
    }
}
