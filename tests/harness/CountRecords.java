import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** BOOTSTRAP TOPIC PARTITION...: prints how many records each partition yields before its end or an error. */
public class CountRecords {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "fetch.max.wait.ms", 10);
        for (int index = 2; index < args.length; index++) {
            var partitions = List.of(new TopicPartition(args[1], Integer.parseInt(args[index])));
            int count = 0;
            var bytes = new ByteArrayDeserializer();
            try (var consumer = new KafkaConsumer<>(config, bytes, bytes)) {
                consumer.assign(partitions);
                consumer.seekToBeginning(partitions);
                long end = consumer.endOffsets(partitions).get(partitions.get(0));
                while (consumer.position(partitions.get(0)) < end) {
                    count += consumer.poll(Duration.ofMillis(100)).count();
                }
            } catch (KafkaException error) {
                System.err.println(partitions + ": " + error);
            }
            System.out.println(count);
        }
    }
}
