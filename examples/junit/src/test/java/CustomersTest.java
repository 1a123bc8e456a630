import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import ottla.OttlaBroker;
import ottla.junit.OttlaExtension;

class CustomersTest {
    @RegisterExtension
    static final OttlaExtension OTTLA = new OttlaExtension()
            .withTopics("orders:3", "invoices")
            .with("auto.create.topics.enable", false)
            .withSchemaRegistry()
            .withSeed("classpath:seed");

    @Test
    void theSeedIsLoaded() throws Exception {
        OTTLA.awaitRecords("customers", 2);
        assertTrue(OTTLA.schemaRegistryUrl().startsWith("http://"));
    }

    @Test
    void thisTestHasItsOwnBroker() {
        try (OttlaBroker broker = OttlaBroker.builder().withTopics("orders:3").start()) {
            assertTrue(broker.bootstrapServers().startsWith("127.0.0.1:"));
        }
    }
}
