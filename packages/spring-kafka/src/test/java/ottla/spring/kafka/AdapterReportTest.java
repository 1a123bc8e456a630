package ottla.spring.kafka;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import ottla.Failures;

/** Each way to an embedded broker adds exactly one report to a failure. */
class AdapterReportTest {
    static class Refused {
        @Test
        void refused() throws Exception {
            String servers = System.getProperty(EmbeddedKafkaBroker.SPRING_EMBEDDED_KAFKA_BROKERS);
            try (var admin = Admin.create(Map.of("bootstrap.servers", servers));
                    var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(servers))) {
                admin.createTopics(List.of(new NewTopic("prices", 1, (short) 1).configs(Map.of("cleanup.policy", "compact")))).all().get();
                producer.send(new ProducerRecord<>("prices", "no key")).get();
            }
        }
    }

    @EmbeddedKafka
    static class WithoutContext extends Refused {}

    @SpringJUnitConfig
    @DirtiesContext
    @EmbeddedKafka
    static class WithContext extends Refused {}

    static class ClosedEarly extends Refused {
        private final EmbeddedKafkaBroker broker = new EmbeddedKafkaKraftBroker(1, 1);

        @BeforeEach
        void start() {
            broker.afterPropertiesSet();
        }

        @AfterEach
        void stop() {
            broker.destroy();
        }
    }

    static class Quick {
        @Test
        void passes() {}
    }

    @EmbeddedKafka
    static class Overtaken extends Refused {
        @AfterEach
        void anotherClassEndsMeanwhile() {
            CompletableFuture.runAsync(() -> Failures.of(Quick.class, Map.of()), task -> new Thread(task).start()).join();
        }
    }

    @Test
    void withAContext() {
        assertReported(WithContext.class, Map.of());
    }

    @Test
    void withoutAContext() {
        assertReported(WithoutContext.class, Map.of());
    }

    @Test
    void afterTheTestHasClosedIt() {
        assertReported(ClosedEarly.class, Map.of());
    }

    @Test
    void besideAConcurrentClass() {
        assertReported(Overtaken.class, Map.of());
    }

    @Test
    void withTheGlobalBroker() {
        assertReported(Refused.class, Map.of("spring.kafka.global.embedded.enabled", "true"));
    }

    private static void assertReported(Class<?> tests, Map<String, String> parameters) {
        List<String> messages = Failures.of(tests, parameters).get("refused");
        assertThat(messages).hasSize(2);
        assertThat(messages.get(0)).contains("InvalidRecordException");
        assertThat(messages.get(1)).containsPattern("\nRefused: .*prices");
    }
}
