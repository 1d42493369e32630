package billing;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Profile;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.stereotype.Component;
import org.springframework.util.backoff.FixedBackOff;

/** A relay with Spring Kafka. It loses records unless it runs with --spring.profiles.active=fixed. */
@SpringBootApplication
public class Relay {
    public static void main(String[] args) {
        SpringApplication.run(Relay.class, args);
    }

    /** Mistake: the container commits when the listener returns, whatever becomes of the write. */
    @Component
    @Profile("!fixed")
    record IgnoresResult(KafkaTemplate<String, String> template) {
        @KafkaListener(topics = "in", groupId = "billing")
        void relay(ConsumerRecord<String, String> record) {
            template.send("out", record.key(), record.value());
        }
    }

    @Component
    @Profile("fixed")
    record AwaitsResult(KafkaTemplate<String, String> template) {
        @KafkaListener(topics = "in", groupId = "billing", properties = "auto.offset.reset=earliest")
        void relay(ConsumerRecord<String, String> record) {
            template.send("out", record.key(), record.value()).join();
        }
    }

    /** The default handler skips a record after ten attempts. */
    @Bean
    @Profile("fixed")
    DefaultErrorHandler retryForever() {
        return new DefaultErrorHandler(new FixedBackOff(1000, FixedBackOff.UNLIMITED_ATTEMPTS));
    }
}
