package kafka.server;

import java.time.Duration;
import java.util.Map;
import kafka.network.SocketServer;
import minikafka.suite.AuthorizerView;
import minikafka.suite.BrokerNode;
import minikafka.suite.MetadataView;
import minikafka.suite.Partial;
import minikafka.suite.QuotaView;
import minikafka.suite.ReplicaView;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;
import org.apache.kafka.storage.internals.log.LogManager;
import scala.Option;

/** Replaces Kafka's interface of this name. A test that calls a method which is not here gets NoSuchMethodError. */
public interface KafkaBroker {
    BrokerNode broker();

    default void startup() {
        broker().start();
    }

    default void shutdown() {
        broker().stop();
    }

    default void shutdown(Duration timeout) {
        shutdown();
    }

    /** Has nothing to wait for, since shutdown returns after the exit. */
    default void awaitShutdown() {}

    default boolean isShutdown() {
        return !broker().node.isRunning();
    }

    default BrokerState brokerState() {
        return broker().isReady() ? BrokerState.RUNNING : BrokerState.NOT_RUNNING;
    }

    default KafkaConfig config() {
        return broker().config;
    }

    default int brokerId() {
        return config().brokerId();
    }

    default String clusterId() {
        return broker().server.clusterId();
    }

    default int boundPort(ListenerName listener) {
        return broker().port(listener.value());
    }

    default boolean isConsumerGroupProtocolEnabled() {
        return config().getList("group.coordinator.rebalance.protocols").contains("consumer");
    }

    default SocketServer socketServer() {
        return Partial.of(SocketServer.class, this);
    }

    default KafkaApis dataPlaneRequestProcessor() {
        return Partial.of(KafkaApis.class, this);
    }

    default MetadataCache metadataCache() {
        return Partial.of(MetadataCache.class, new MetadataView(broker()));
    }

    default ReplicaManager replicaManager() {
        return Partial.of(ReplicaManager.class, new ReplicaView(broker()));
    }

    default LogManager logManager() {
        return new ReplicaView(broker()).logManager();
    }

    default Option<Plugin<Authorizer>> authorizerPlugin() {
        return AuthorizerView.plugin(broker());
    }

    default QuotaManagers quotaManagers() {
        return QuotaView.managers(broker());
    }

    default QuotaManagers quotas() {
        return quotaManagers();
    }

    default Metrics metrics() {
        return QuotaView.metrics(broker());
    }

    default GroupCoordinator groupCoordinator() {
        return Partial.of(GroupCoordinator.class, new Object() {
            /** The harness creates the offsets topic itself, with these configs. */
            public Map<String, String> groupMetadataTopicConfigs() {
                return Map.of(
                    "cleanup.policy", "compact",
                    "compression.type", "producer",
                    "segment.bytes", config().getInt("offsets.topic.segment.bytes").toString());
            }
        });
    }
}
