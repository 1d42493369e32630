import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A transactional producer. transactions.py describes the arguments and the commands. */
public class Transact {
    private final String name;
    private final List<TopicPartition> partitions;
    private final KafkaProducer<String, String> producer;
    private final KafkaConsumer<String, String> consumer;

    private Transact(String bootstrap, String name) {
        this.name = name;
        partitions = List.of(0, 1, 2).stream().map(index -> new TopicPartition(name, index)).toList();
        Map<String, Object> writing = Map.of("bootstrap.servers", bootstrap, "transactional.id", name);
        producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        Map<String, Object> reading = Map.of(
            "bootstrap.servers", bootstrap,
            "group.id", name,
            "enable.auto.commit", false,
            "isolation.level", "read_committed");
        consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer());
    }

    private List<String> run(String... words) throws Exception {
        var values = new ArrayList<String>();
        switch (words[0]) {
            case "begin" -> producer.beginTransaction();
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "send" -> {
                for (var partition : partitions) {
                    producer.send(new ProducerRecord<>(name, partition.partition(), null, words[1])).get();
                }
            }
            case "offset" -> {
                var offsets = Map.of(partitions.get(0), new OffsetAndMetadata(Long.parseLong(words[1])));
                producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            }
            case "read" -> {
                consumer.assign(partitions);
                consumer.seekToBeginning(partitions);
                while (Collections.frequency(values, words[1]) < partitions.size()) {
                    consumer.poll(Duration.ofSeconds(1)).forEach(record -> values.add(record.value()));
                }
            }
            default -> throw new IllegalArgumentException(words[0]);
        }
        return values;
    }

    public static void main(String[] args) {
        var client = new Transact(args[0], args[1]);
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            try {
                System.out.println("ok " + String.join(" ", client.run(input.nextLine().split(" "))));
            } catch (Exception error) {
                System.out.println("error " + error);
            }
        }
    }
}
