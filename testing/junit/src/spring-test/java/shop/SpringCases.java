package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import minikafka.junit.MiniKafka;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

// Classes that join examples/run/spring. tests/e2e/applications/test_junit.py runs them in alphabetical order and in
// reverse, beside a cluster on port 9092.

/** Shares its cached context with {@link PlainCase}, and writes to port 9092. */
@SpringBootTest
class OrdinaryCase {
    @Test
    void passes(@Autowired Shop shop) {
        shop.place("ordinary");
    }
}

/** Relies on the system properties alone. */
@SpringBootTest
class PlainCase {
    @RegisterExtension
    static final MiniKafka kafka = new MiniKafka("--brokers=1");

    @Test
    void passes(@Autowired Shop shop) {
        shop.place("plain");
        assertEquals("plain\n", kafka.run("consume", "orders", "--from", "beginning", "--exit-eof"));
    }
}

/** Its subclasses have one key in Spring's cache, but a cluster each. */
@SpringBootTest
abstract class SharedBase {
    @RegisterExtension
    static final MiniKafka kafka = new MiniKafka("--brokers=1").strict();

    @DynamicPropertySource
    static void useKafka(DynamicPropertyRegistry registry) {
        registry.add("spring.kafka.bootstrap-servers", kafka::bootstrapServers);
    }

    static void placeAndFind(Shop shop, String order) {
        shop.place(order);
        assertTrue(kafka.run("consume", "orders", "--from", "beginning", "--exit-eof").contains(order));
    }
}

class SubclassWithoutClientCase extends SharedBase {
    @Test
    void passes() {}
}

class SubclassWithNestedCase extends SharedBase {
    @Test
    void passes(@Autowired Shop shop) {
        placeAndFind(shop, "outer");
    }

    @Nested
    class Inner {
        @Test
        void passesToo(@Autowired Shop shop) {
            placeAndFind(shop, "inner");
        }
    }
}

@SpringBootTest(properties = "spring.kafka.producer.bootstrap-servers=localhost:9092")
class WrongProducerCase {
    @RegisterExtension
    static final MiniKafka kafka = new MiniKafka("--brokers=1").strict();

    @Test
    void failsBeforeItWrites(@Autowired Shop shop) {
        shop.place("prevented");
    }
}

@SpringBootTest(properties = "spring.kafka.bootstrap-servers=localhost:9092")
class WrongAddressCase {
    @RegisterExtension
    static final MiniKafka kafka = new MiniKafka("--brokers=1");

    @Test
    void failsAlthoughAnotherClientConnects(@Autowired Shop shop) {
        kafka.run("topic", "list", "-Xclient.id=verifier");
        shop.place("misdirected");
    }
}
