// A Spring Boot application whose listeners always fail. Records of `orders` and `payments` go to the topic `failed`, and those of
// `parcels` through retry topics to `parcels-dlt`. It runs until its standard input is closed.

import java.util.Map;
import org.apache.kafka.common.TopicPartition;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.CommonErrorHandler;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.util.backoff.FixedBackOff;

@SpringBootConfiguration(proxyBeanMethods = false)
@EnableAutoConfiguration
@EnableScheduling
public class SpringDeadLetters {
    public static void main(String[] arguments) throws Exception {
        SpringApplication application = new SpringApplication(SpringDeadLetters.class);
        application.setDefaultProperties(Map.of("spring.main.banner-mode", "off", "logging.level.root", "OFF",
            "logging.level.org.springframework.boot", "ERROR",
            "spring.kafka.bootstrap-servers", arguments[0], "spring.kafka.consumer.auto-offset-reset", "earliest",
            "spring.kafka.consumer.fetch-max-wait", "10ms"));
        application.run();
        System.in.read();
        Runtime.getRuntime().halt(0);
    }

    @Bean
    static CommonErrorHandler toOneTopic(KafkaTemplate<Object, Object> template) {
        var recoverer = new DeadLetterPublishingRecoverer(template, (record, error) -> new TopicPartition("failed", 0));
        return new DefaultErrorHandler(recoverer, new FixedBackOff(0, 0));
    }

    @KafkaListener(id = "shop", topics = {"orders", "payments"})
    void sell(String value) {
        throw new IllegalStateException("out of stock");
    }

    @RetryableTopic(attempts = "3", numPartitions = "1")
    @KafkaListener(id = "post", topics = "parcels")
    void deliver(String value) {
        throw new IllegalStateException("nobody at home");
    }
}
