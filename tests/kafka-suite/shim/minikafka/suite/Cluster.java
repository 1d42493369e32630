package minikafka.suite;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import kafka.server.SharedServer;
import org.apache.kafka.clients.admin.FeatureUpdate.UpgradeType;
import org.apache.kafka.common.message.ApiVersionsRequestData;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.message.UpdateFeaturesRequestData;
import org.apache.kafka.common.message.UpdateFeaturesRequestData.FeatureUpdateKey;
import org.apache.kafka.common.message.UpdateFeaturesResponseData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;

/** What the nodes of one test share. */
public final class Cluster {
    private static final Map<String, Cluster> BY_ID = new ConcurrentHashMap<>();
    private static final List<String> FEATURES = List.of("transaction.version", "eligible.leader.replicas.version");

    final List<BrokerNode> brokers = new CopyOnWriteArrayList<>();
    /** The log directories that a minikafka broker has used. */
    final Set<String> directories = ConcurrentHashMap.newKeySet();
    volatile BootstrapMetadata bootstrap;
    private boolean hasFeatures;

    static Cluster of(SharedServer server) {
        return BY_ID.computeIfAbsent(Runner.currentTest() + server.clusterId(), id -> new Cluster());
    }

    /** A running broker, which responds in place of a controller: ours do not serve the Kafka protocol. */
    public BrokerNode anyBroker() {
        return brokers.stream().filter(BrokerNode::isReady).findFirst().orElseThrow();
    }

    /** A new minikafka cluster has the highest feature levels. This lowers them to those of the test, once. */
    synchronized void setFeatures(BrokerNode broker) {
        if (hasFeatures) {
            return;
        }
        hasFeatures = true;

        ApiVersionsResponseData current = broker.send(
            new ApiVersionsRequestData().setClientSoftwareName("kafka-suite").setClientSoftwareVersion("1"));
        for (String feature : FEATURES) {
            short level = bootstrap.featureLevel(feature);
            if (level < current.finalizedFeatures().find(feature).maxVersionLevel()) {
                var request = new UpdateFeaturesRequestData();
                request.featureUpdates().add(new FeatureUpdateKey()
                    .setFeature(feature)
                    .setMaxVersionLevel(level)
                    .setUpgradeType(UpgradeType.SAFE_DOWNGRADE.code()));
                UpdateFeaturesResponseData response = broker.send(request);
                Errors.forCode(response.errorCode()).maybeThrow();
            }
        }
    }
}
