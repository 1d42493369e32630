import java.time.Duration;
import java.util.Map;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Mistake: the consumer commits automatically, while send() has only queued the records. */
public class AutoCommit {
    public static void main(String[] args) {
        var consumer = Clients.consumer(Map.of());
        var producer = Clients.producer(Map.of());
        while (true) {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                producer.send(new ProducerRecord<>("out", record.key(), record.value()), (stored, error) -> {
                    if (error != null) Runtime.getRuntime().halt(1);
                });
            }
        }
    }
}
