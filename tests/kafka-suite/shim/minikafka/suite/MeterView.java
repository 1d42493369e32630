package minikafka.suite;

import com.yammer.metrics.core.Meter;
import com.yammer.metrics.core.Metric;
import com.yammer.metrics.core.MetricName;
import com.yammer.metrics.core.MetricProcessor;
import com.yammer.metrics.core.MetricsRegistry;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** A meter in Kafka's registry that shows a counter of a node's /metrics. */
public record MeterView(Node node, String counter) {
    void register(MetricName name) {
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
        String line = node.metrics().lines().filter(it -> it.startsWith(counter + " ")).findFirst().orElseThrow();
        return Long.parseLong(line.substring(counter.length() + 1));
    }

    /** The registry calls this to publish the meter over JMX, where no test looks. */
    public void processWith(MetricProcessor<?> processor, MetricName name, Object context) {}

    public void stop() {}
}
