package minikafka.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A client that no broker lists may still have used the right cluster. */
@Timeout(120)
class ClientWatchTest {
    private Supervisor supervisor;
    /** Has no events, as under {@code minikafka run}. */
    private Cluster cluster;

    @BeforeEach
    void start() throws Exception {
        supervisor = new Supervisor(List.of("--brokers=1", "--topic=orders"));
        cluster = new Cluster(supervisor.start(), null);
        cluster.clients.start(false);
    }

    @AfterEach
    void stop() {
        supervisor.close();
        cluster.clients.stop();
    }

    private void send(String id) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", cluster.commands.bootstrapServers(), "client.id", id);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "a")).get();
        }
    }

    private Json broker() {
        return Json.parse(cluster.commands.run("lab", "status", "--output=json")).list("nodes").get(0);
    }

    private void assertNotAccused() {
        cluster.heal();
        cluster.clients.collect();
        assertEquals(Optional.empty(), cluster.clients.wentElsewhere());
    }

    @Test
    void aClientMayBeExemptFromRules() throws Exception {
        send("minikafka-lab");
        assertNotAccused();
    }

    @Test
    void aBrokerThatIsKilledFromOutsideForgetsItsClients() throws Exception {
        send("shop");
        ProcessHandle.of(broker().number("pid")).orElseThrow().destroyForcibly();
        while (broker().text("exit") == null) {
            Thread.sleep(50);
        }
        assertNotAccused();
    }

    @Test
    void aKillByTheLabExcusesNothing() {
        cluster.run("lab", "kill", "1");
        assertEquals(List.of(), cluster.exits.collect());
    }
}
