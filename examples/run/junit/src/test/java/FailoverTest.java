import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Map;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;

class FailoverTest {
    @Test
    void aWriteSurvivesItsLeader() throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "before")).get();
            var kill = new ProcessBuilder("minikafka", "lab", "kill", "--leader-of", "orders:0").start();
            assertEquals(0, kill.waitFor(), new String(kill.getErrorStream().readAllBytes()));
            assertEquals(1, producer.send(new ProducerRecord<>("orders", "after")).get().offset());
        }
    }
}
