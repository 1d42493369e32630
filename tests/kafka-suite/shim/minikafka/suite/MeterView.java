package minikafka.suite;

import com.yammer.metrics.core.Meter;
import com.yammer.metrics.core.Metric;
import com.yammer.metrics.core.MetricName;
import com.yammer.metrics.core.MetricProcessor;
import com.yammer.metrics.core.MetricsRegistry;
import java.util.function.LongSupplier;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** A meter in Kafka's registry whose count comes from minikafka's /metrics. */
public record MeterView(LongSupplier counter) {
    void register(String group, String type, String meter, String tags) {
        var name = new MetricName(group, type, meter, null, "%s:type=%s,name=%s%s".formatted(group, type, meter, tags));
        MetricsRegistry registry = KafkaYammerMetrics.defaultRegistry();
        registry.removeMetric(name);
        // The registry's public methods add only meters that it creates itself.
        Unchecked.get(() -> {
            var add = MetricsRegistry.class.getDeclaredMethod("getOrAdd", MetricName.class, Metric.class);
            add.setAccessible(true);
            return add.invoke(registry, name, Partial.of(Meter.class, this));
        });
    }

    public long count() {
        return counter.getAsLong();
    }

    /** The registry calls this to publish the meter over JMX, where no test looks. */
    public void processWith(MetricProcessor<?> processor, MetricName name, Object context) {}

    public void stop() {}
}
