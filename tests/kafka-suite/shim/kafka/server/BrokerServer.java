package kafka.server;

import minikafka.suite.BrokerNode;
import minikafka.suite.MetadataView;
import minikafka.suite.Partial;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.KRaftMetadataCache;

/** Replaces Kafka's broker by a minikafka process. */
public class BrokerServer implements KafkaBroker {
    private final BrokerNode broker;

    public BrokerServer(SharedServer server) {
        broker = new BrokerNode(server);
        server.loader_$eq(Partial.of(MetadataLoader.class, new Object() {
            public long lastAppliedOffset() {
                return broker.node.state().at("/broker/metadata_offset").asLong();
            }
        }));
    }

    @Override
    public BrokerNode broker() {
        return broker;
    }

    public SharedServer sharedServer() {
        return broker.server;
    }

    @Override
    public KRaftMetadataCache metadataCache() {
        return Partial.of(KRaftMetadataCache.class, new MetadataView(broker));
    }
}
