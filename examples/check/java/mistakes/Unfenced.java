import java.time.Duration;
import java.util.Map;
import java.util.UUID;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Mistake: each instance has its own transactional id, and the offsets name no generation. */
@SuppressWarnings("removal")
public class Unfenced {
    public static void main(String[] args) {
        var consumer = Clients.consumer(Map.of("enable.auto.commit", false, "isolation.level", "read_committed"));
        var producer = Clients.producer(Map.of("transactional.id", UUID.randomUUID().toString()));
        producer.initTransactions();
        while (true) {
            var records = consumer.poll(Duration.ofMillis(100));
            if (records.isEmpty()) continue;
            producer.beginTransaction();
            records.forEach(record -> producer.send(new ProducerRecord<>("out", record.key(), record.value())));
            producer.sendOffsetsToTransaction(records.nextOffsets(), new ConsumerGroupMetadata("billing"));
            producer.commitTransaction();
        }
    }
}
