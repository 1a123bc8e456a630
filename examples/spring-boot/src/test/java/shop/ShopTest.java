package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import ottla.OttlaBroker;
import ottla.spring.EmbeddedOttla;

@SpringBootTest
@EmbeddedOttla(topics = "orders:3")
class ShopTest {
    @Autowired OttlaBroker ottla;
    @Autowired KafkaTemplate<String, String> template;
    @Autowired Shop shop;

    @Test
    void anOrderArrivesAfterAnError() throws Exception {
        var rule = ottla.on("Produce").times(1).fail("NOT_ENOUGH_REPLICAS");
        template.send("orders", "book");
        assertEquals("book", shop.orders.poll(60, TimeUnit.SECONDS));
        assertEquals(1, rule.hits());
    }

    @SpringBootApplication
    static class Shop {
        final BlockingQueue<String> orders = new LinkedBlockingQueue<>();

        @KafkaListener(topics = "orders", groupId = "shop", properties = "auto.offset.reset=earliest")
        void receive(String order) {
            orders.add(order);
        }
    }
}
