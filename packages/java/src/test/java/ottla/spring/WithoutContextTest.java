package ottla.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;

import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import ottla.OttlaBroker;

@EmbeddedOttla(topics = {"${absent:orders}", "prices:1"}, partitions = 3, bootstrapServersProperty = "shop.servers")
class WithoutContextTest {
    private final OttlaBroker broker;

    WithoutContextTest(OttlaBroker broker) {
        this.broker = broker;
    }

    @Test
    void hasTopicsAndProperties() throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", System.getProperty("shop.servers")))) {
            var topics = admin.describeTopics(List.of("orders", "prices")).allTopicNames().get();
            assertEquals(List.of(3, 1), List.of(topics.get("orders").partitions().size(), topics.get("prices").partitions().size()));
        }
    }

    @Nested
    class Inside {
        @Test
        void sharesTheBroker(OttlaBroker inner) {
            assertSame(broker, inner);
        }
    }
}
