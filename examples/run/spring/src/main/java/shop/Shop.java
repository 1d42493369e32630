package shop;

import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.core.KafkaTemplate;

/** Publishes orders. With -Dshop.careless=true it ignores a failed write, and so loses the order. */
@SpringBootApplication
public class Shop {
    private final KafkaTemplate<String, String> template;
    private final boolean isCareless;

    Shop(KafkaTemplate<String, String> template, @Value("${shop.careless:false}") boolean isCareless) {
        this.template = template;
        this.isCareless = isCareless;
    }

    public void place(String order) {
        var sent = template.send("orders", order);
        if (!isCareless) {
            sent.exceptionallyComposeAsync(error -> template.send("orders", order)).join();
        }
        template.flush();
    }
}
