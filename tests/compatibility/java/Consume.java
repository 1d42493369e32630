import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A group consumer. ../driver.py describes the arguments and the output. */
public class Consume {
    private static volatile boolean stopping;

    public static void main(String[] args) {
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            closed.join();
        }));
        Map<String, Object> config =
            Map.of("group.protocol", args[0], "bootstrap.servers", args[1], "group.id", args[2]);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[3]));
            while (!stopping) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(record.value());
                }
            }
        } finally {
            closed.complete(null);
        }
    }
}
