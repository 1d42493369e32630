package minikafka.suite;

import java.util.AbstractMap;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.message.DescribeClientQuotasRequestData;
import org.apache.kafka.common.message.DescribeClientQuotasResponseData;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.Measurable;
import org.apache.kafka.common.metrics.MetricConfig;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.quota.ClientQuotaManager;
import org.apache.kafka.server.quota.ClientRequestQuotaManager;
import org.apache.kafka.server.quota.ControllerMutationQuotaManager;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;

/** The methods of Kafka's quota managers and metrics with which tests wait for a quota, and for its effect. */
public record QuotaView(BrokerNode broker, String key) {
    /** The quota keys by Kafka's metric groups. */
    private static final Map<String, String> KEYS =
        Map.of("Fetch", "consumer_byte_rate", "Produce", "producer_byte_rate", "Request", "request_percentage");
    private static final String DEFAULT = "<default>";

    public static QuotaManagers managers(BrokerNode broker) {
        return new QuotaManagers(
            Partial.of(ClientQuotaManager.class, new QuotaView(broker, KEYS.get("Fetch"))),
            Partial.of(ClientQuotaManager.class, new QuotaView(broker, KEYS.get("Produce"))),
            Partial.of(ClientRequestQuotaManager.class, new QuotaView(broker, KEYS.get("Request"))),
            Partial.of(ControllerMutationQuotaManager.class, new QuotaView(broker, "controller_mutation_rate")),
            null, null, null, Optional.empty());
    }

    /** Has only throttle-time. We count it by key and not by client, which is the same if a test has one of each. */
    public static Metrics metrics(BrokerNode broker) {
        return Partial.of(Metrics.class, new Object() {
            public MetricName metricName(String name, String group, String description, Map<String, String> tags) {
                return new MetricName(name, group, description, tags);
            }

            public Map<MetricName, KafkaMetric> metrics() {
                return new AbstractMap<>() {
                    @Override
                    public KafkaMetric get(Object wanted) {
                        var name = (MetricName) wanted;
                        if (!name.name().equals("throttle-time")) {
                            throw new NoSuchMethodError("the broker's metric " + name.name());
                        }
                        var time = new ThrottleTime(new QuotaView(broker, KEYS.get(name.group())));
                        return new KafkaMetric(this, name, time, new MetricConfig(), Time.SYSTEM);
                    }

                    @Override
                    public Set<Entry<MetricName, KafkaMetric>> entrySet() {
                        throw new NoSuchMethodError("the list of the broker's metrics");
                    }
                };
            }
        });
    }

    /** Tests read this in a busy loop, so it keeps a value for 200 ms. As in Kafka, it starts as NaN. */
    private static final class ThrottleTime implements Measurable {
        private final QuotaView quota;
        private long milliseconds;
        private long readAt;

        ThrottleTime(QuotaView quota) {
            this.quota = quota;
        }

        @Override
        public double measure(MetricConfig config, long now) {
            // The loop would otherwise starve the producer, which must write 60 records a second to be throttled.
            Utils.sleep(1);
            if (now - readAt > 200) {
                milliseconds = quota.throttleMs();
                readAt = System.currentTimeMillis();
            }
            return milliseconds > 0 ? milliseconds : Double.NaN;
        }
    }

    long throttleMs() {
        double seconds = broker.node.metric("minikafka_quota_throttle_seconds_total{quota=\"" + key + "\"}");
        return (long) Math.ceil(1000 * seconds);
    }

    public Quota quota(KafkaPrincipal user, String clientId) {
        return quota(user.getName(), clientId);
    }

    public Quota quota(String user, String clientId) {
        var byPrecedence = List.of(
            Map.of("user", user, "client-id", clientId),
            Map.of("user", user),
            Map.of("user", DEFAULT, "client-id", DEFAULT),
            Map.of("user", DEFAULT),
            Map.of("client-id", clientId),
            Map.of("client-id", DEFAULT));
        var quotas = byEntity();
        var bound = byPrecedence.stream().filter(quotas::containsKey).map(quotas::get).findFirst();
        return Quota.upperBound(bound.orElse((double) Long.MAX_VALUE));
    }

    private Map<Map<String, String>, Double> byEntity() {
        DescribeClientQuotasResponseData response = broker.send(new DescribeClientQuotasRequestData());
        var quotas = new HashMap<Map<String, String>, Double>();
        for (var entry : response.entries()) {
            var entity = new HashMap<String, String>();
            for (var part : entry.entity()) {
                entity.put(part.entityType(), part.entityName() == null ? DEFAULT : part.entityName());
            }
            entry.values().stream().filter(it -> it.key().equals(key)).forEach(it -> quotas.put(entity, it.value()));
        }
        return quotas;
    }
}
