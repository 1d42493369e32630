import java.io.FileReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Takes a properties file and a topic, writes the topic's name to it, and prints what it reads back. A third
 * argument is the number of times to do so, one second apart.
 */
public class Login {
    public static void main(String[] args) throws Exception {
        var config = new Properties();
        config.load(new FileReader(args[0]));
        config.put("auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(new TopicPartition(args[1], 0)));
            String value = null;
            for (int round = 0; round < (args.length > 2 ? Integer.parseInt(args[2]) : 1); round++) {
                Thread.sleep(round > 0 ? 1000 : 0);
                producer.send(new ProducerRecord<>(args[1], args[1])).get();
                value = consumer.poll(Duration.ofSeconds(30)).iterator().next().value();
            }
            System.out.println(value);
        }
    }
}
