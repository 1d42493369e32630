package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import minikafka.junit.MiniKafka;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

@SpringBootTest
@DirtiesContext
class ShopTest {
    @RegisterExtension
    static final MiniKafka kafka = new MiniKafka().strict();

    @DynamicPropertySource
    static void useKafka(DynamicPropertyRegistry registry) {
        registry.add("spring.kafka.bootstrap-servers", kafka::bootstrapServers);
    }

    @Test
    void aRejectedOrderIsNotLost(@Autowired Shop shop) {
        kafka.fail("produce", "--topic", "orders", "--error", "INVALID_RECORD", "--count", "1");
        shop.place("first");
        kafka.kill("--leader-of", "orders:0");
        shop.place("second");
        assertEquals("first\nsecond\n", kafka.run("consume", "orders", "--from", "beginning", "--exit-eof"));
    }
}
