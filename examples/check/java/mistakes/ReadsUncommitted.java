import java.time.Duration;
import java.util.Map;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Mistake: the default isolation.level is read_uncommitted. */
public class ReadsUncommitted {
    public static void main(String[] args) {
        var consumer = Clients.consumer(Map.of("enable.auto.commit", false));
        var producer = Clients.producer(Map.of("transactional.id", "billing"));
        producer.initTransactions();
        while (true) {
            var records = consumer.poll(Duration.ofMillis(100));
            if (records.isEmpty()) continue;
            producer.beginTransaction();
            records.forEach(record -> producer.send(new ProducerRecord<>("out", record.key(), record.value())));
            producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
            producer.commitTransaction();
        }
    }
}
