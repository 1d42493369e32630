import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** A Java team's test as they have it: the KRaft module, with our image declared as a substitute for Apache's. */
public final class Containers {
    public static void main(String[] arguments) throws Exception {
        var image = DockerImageName.parse(System.getenv("MINIKAFKA_IMAGE")).asCompatibleSubstituteFor("apache/kafka");
        try (var node = new KafkaContainer(image)) {
            // The module runs its start script as soon as the file exists, when the engine may still be writing it.
            var script = "/tmp/testcontainers_start.sh";
            node.setCommand("sh", "-c", "while [ ! -s " + script + " ]; do sleep 0.1; done; bash " + script);
            node.start();
            var servers = node.getBootstrapServers();
            try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", servers, "acks", "all"), new StringSerializer(), new StringSerializer())) {
                producer.send(new ProducerRecord<>("java", "from Java")).get(30, TimeUnit.SECONDS);
            }
            try (var consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", (Object) servers), new StringDeserializer(), new StringDeserializer())) {
                var partition = new TopicPartition("java", 0);
                consumer.assign(List.of(partition));
                consumer.seekToBeginning(List.of(partition));
                var end = System.nanoTime() + TimeUnit.SECONDS.toNanos(30);
                while (System.nanoTime() < end) {
                    for (var record : consumer.poll(Duration.ofSeconds(1))) {
                        if (record.value().equals("from Java")) {
                            System.out.println("Java: written and read at " + servers);
                            return;
                        }
                    }
                }
                throw new AssertionError("the record did not come back");
            }
        }
    }
}
