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
import org.springframework.kafka.test.context.EmbeddedKafka;

/** Nothing here names Ottla: only the build file does. */
@SpringBootTest(properties = "shop.topic=orders")
@EmbeddedKafka(topics = "${shop.topic}", partitions = 3)
class ShopTest {
    @Autowired KafkaTemplate<String, String> template;
    @Autowired Shop shop;

    @Test
    void anOrderArrives() throws Exception {
        template.send("orders", 2, "alice", "book");
        assertEquals("book", shop.orders.poll(60, TimeUnit.SECONDS));
    }

    @SpringBootApplication
    static class Shop {
        final BlockingQueue<String> orders = new LinkedBlockingQueue<>();

        @KafkaListener(topics = "${shop.topic}", groupId = "shop", properties = "auto.offset.reset=earliest")
        void receive(String order) {
            orders.add(order);
        }
    }
}
