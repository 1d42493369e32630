import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Takes BOOTSTRAP. Runs a thread for each client, with the commands and events of schedule_clients.py. */
public class ScheduleClients extends Thread {
    private static final Duration POLL = Duration.ofMillis(100);
    private static final int TRANSACTION_MS = 300;
    private static final int ABORT_EVERY = 5;

    private final BlockingQueue<String[]> commands = new LinkedBlockingQueue<>();
    private final String bootstrap;

    private ScheduleClients(String name, String bootstrap) {
        super(name);
        this.bootstrap = bootstrap;
    }

    public static void main(String[] args) throws IOException {
        var clients = new HashMap<String, ScheduleClients>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ", 2);
            if (!clients.containsKey(words[0])) {
                clients.put(words[0], new ScheduleClients(words[0], args[0]));
                clients.get(words[0]).start();
            }
            clients.get(words[0]).commands.add(words[1].split(" "));
        }
        System.exit(0);
    }

    @Override
    public void run() {
        try {
            while (true) {
                String[] open = commands.take();
                var config = new HashMap<String, Object>();
                config.put("bootstrap.servers", bootstrap);
                config.put("client.id", open[2]);
                config.put("metadata.max.age.ms", 1000);
                config.put("metric.reporters", "");
                config.put("request.timeout.ms", open[4]);
                switch (open[1]) {
                    case "classic", "consumer", "share" -> consume(open[1], config, List.of(open[3].split(",")));
                    default -> produce(open[1], config);
                }
            }
        } catch (InterruptedException | RuntimeException error) {
            report(error);
            error.printStackTrace();
        }
    }

    private void report(String event, String details) {
        System.out.println(getName() + " " + event + " " + details);
    }

    private void report(Exception error) {
        report("error", error.getClass().getSimpleName());
    }

    private static ProducerRecord<String, byte[]> record(String[] send) {
        return new ProducerRecord<>(send[2], Integer.valueOf(send[3]), send[1], new byte[Integer.parseInt(send[4])]);
    }

    private void produce(String kind, Map<String, Object> config) throws InterruptedException {
        config.put("max.request.size", 4_500_000);
        switch (kind) {
            case "acks0" -> config.put("acks", "0");
            case "transactional" -> config.put("transactional.id", config.get("client.id"));
            // By default a producer is idempotent, and its batches hold 16 KiB.
            default -> { }
        }
        var producer = new KafkaProducer<>(config, new StringSerializer(), new ByteArraySerializer());
        if (kind.equals("transactional")) {
            transact(producer);
            return;
        }
        while (true) {
            var record = record(commands.take());
            producer.send(record, (metadata, error) -> {
                if (error != null) {
                    report(error);
                }
                report(error == null ? "acknowledged" : "failed", record.key());
            });
        }
    }

    private void transact(KafkaProducer<String, byte[]> producer) throws InterruptedException {
        producer.initTransactions();
        for (int number = 1; ; number++) {
            var sends = new ArrayList<String[]>();
            sends.add(commands.take());
            sleep(TRANSACTION_MS);
            commands.drainTo(sends);
            String outcome = number % ABORT_EVERY == 0 ? "aborted" : "acknowledged";
            try {
                producer.beginTransaction();
                sends.forEach(send -> producer.send(record(send)));
                producer.flush();
                if (outcome.equals("aborted")) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                }
            } catch (KafkaException error) {
                report(error);
                outcome = "failed";
                producer.abortTransaction();
            }
            for (String[] send : sends) {
                report(outcome, send[1]);
            }
        }
    }

    private void consume(String kind, Map<String, Object> config, List<String> topics) throws InterruptedException {
        config.put("group.id", config.get("client.id"));
        if (kind.equals("share")) {
            try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new ByteArrayDeserializer())) {
                consumer.subscribe(topics);
                pollUntilClosed(consumer::poll);
                // close() releases the records of the last poll.
                consumer.commitSync();
            }
            return;
        }
        config.put("group.protocol", kind);
        config.put("auto.offset.reset", "earliest");
        config.put("auto.commit.interval.ms", 1000);
        config.put("isolation.level", "read_committed");
        if (kind.equals("classic")) {
            config.put("heartbeat.interval.ms", 1000);
        }
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(topics);
            pollUntilClosed(consumer::poll);
        }
    }

    private void pollUntilClosed(Function<Duration, ConsumerRecords<String, byte[]>> poll) throws InterruptedException {
        while (commands.poll() == null) {
            try {
                poll.apply(POLL).forEach(record -> report("received", record.key() + " " + record.offset()));
            } catch (KafkaException error) {
                report(error);
            }
            sleep(POLL.toMillis());
        }
    }
}
