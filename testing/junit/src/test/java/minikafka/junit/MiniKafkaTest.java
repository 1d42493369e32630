package minikafka.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.RecordTooLargeException;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.RegisterExtension;

@TestMethodOrder(MethodOrderer.OrderAnnotation.class)
@ExtendWith(MiniKafkaTest.Framework.class)
class MiniKafkaTest {
    /** Reads its configuration when Quarkus and Micronaut do. */
    static class Framework implements BeforeAllCallback {
        static String servers;

        @Override
        public void beforeAll(ExtensionContext context) {
            servers = System.getProperty("kafka.bootstrap.servers");
        }
    }

    @RegisterExtension
    static final MiniKafka kafka = new MiniKafka("--brokers", "3", "--topic", "orders");

    private static void send(String value) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", System.getProperty("kafka.bootstrap.servers"));
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", value)).get();
        }
    }

    @Test
    @Order(1)
    void aFaultWithoutAClientFailsTheTest() {
        kafka.kill("1");
        var error = assertThrows(AssertionError.class, () -> kafka.afterEach(null));
        assertTrue(error.getMessage().contains("no client has connected"));
    }

    @Test
    @Order(2)
    void faultsReachAClient() throws Exception {
        kafka.fail("produce", "--error", "RecordTooLargeException", "--count", "1");
        var error = assertThrows(ExecutionException.class, () -> send("rejected"));
        assertInstanceOf(RecordTooLargeException.class, error.getCause());

        kafka.kill("--leader-of", "orders:0");
        assertTrue(kafka.run("lab", "status").contains("exited"));
        send("stored");
    }

    @Test
    void aFailedCommandThrowsItsMessage() {
        var error = assertThrows(IllegalStateException.class, () -> kafka.run("topic", "describe", "order"));
        assertTrue(error.getMessage().contains("did you mean orders?"), error.getMessage());
    }

    @Test
    void aFrameworkAndItsCopyOfTheClassFindTheCluster() {
        assertEquals(kafka.bootstrapServers(), Framework.servers);
        assertEquals(kafka.bootstrapServers(), new MiniKafka().bootstrapServers());
    }

    @Test
    void newTopicsAreReplicated() {
        assertTrue(kafka.run("topic", "create", "other").contains("3 replicas"));
    }

    @Test
    void aTimeoutEndsACommand() {
        Thread.currentThread().interrupt();
        assertThrows(IllegalStateException.class, () -> kafka.run("consume", "orders"));
        assertTrue(Thread.interrupted());
    }

    @Nested
    class Later {
        @Test
        void theClusterIsHealedAndKeepsItsRecords() {
            assertEquals("ready\n", kafka.run("health"));
            assertEquals("stored\n", kafka.run("consume", "orders", "--from", "beginning", "--exit-eof"));
        }
    }
}
