package kafka.server;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import minikafka.suite.AuthorizerView;
import minikafka.suite.ControllerNode;
import minikafka.suite.MetadataView;
import minikafka.suite.Partial;
import minikafka.suite.QuotaView;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.ControllerRequestContext;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.metadata.KafkaConfigSchema;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;
import scala.Option;

/** Replaces Kafka's controller by a minikafka process. */
public class ControllerServer {
    private final SharedServer server;
    private final ControllerNode controller;
    /** Only the Scala harness starts a controller before it knows the voters. */
    private final boolean inScalaHarness;

    public ControllerServer(SharedServer server, KafkaConfigSchema schema, BootstrapMetadata bootstrap) {
        this.server = server;
        controller = new ControllerNode(server, bootstrap);
        inScalaHarness = !server.controllerQuorumVotersFuture().isDone();
    }

    public void startup() {
        controller.start();
    }

    public void shutdown() {
        controller.node.stop();
    }

    public SharedServer sharedServer() {
        return server;
    }

    public KafkaConfig config() {
        return server.controllerConfig();
    }

    public String clusterId() {
        return server.clusterId();
    }

    public CompletableFuture<Integer> socketServerFirstBoundPortFuture() {
        return controller.port;
    }

    public Option<Plugin<Authorizer>> authorizerPlugin() {
        return AuthorizerView.plugin(controller.cluster.anyBroker());
    }

    public QuotaManagers quotaManagers() {
        return QuotaView.managers(controller.cluster.anyBroker());
    }

    public SocketServer socketServer() {
        return Partial.of(SocketServer.class, new Object() {
            /** The Scala harness sends ordinary admin requests here. The test kit's tests are about this listener. */
            public int boundPort(ListenerName listener) {
                if (!inScalaHarness) {
                    throw new UnsupportedOperationException("minikafka's controllers do not serve the Kafka protocol");
                }
                return controller.cluster.anyBroker().firstPort();
            }
        });
    }

    public KafkaRaftManager<?> raftManager() {
        return Partial.of(KafkaRaftManager.class, new Object() {
            public RaftLog raftLog() {
                return Partial.of(RaftLog.class, this);
            }

            /** Brokers do not apply Raft's own entries, so this counts only up to the last metadata record. */
            public LogOffsetMetadata endOffset() {
                return new LogOffsetMetadata(controller.node.state().at("/controller/metadata_offset").asLong() + 1);
            }
        });
    }

    public Controller controller() {
        return Partial.of(Controller.class, new Object() {
            public boolean isActive() {
                return controller.node.state().at("/controller/active").asBoolean();
            }

            /** A broker's startup has already waited for that. */
            public CompletableFuture<Void> waitForReadyBrokers(int count) {
                return completedFuture(null);
            }

            public CompletableFuture<Map<String, Uuid>> findAllTopicIds(ControllerRequestContext context) {
                return completedFuture(new MetadataView(controller.cluster.anyBroker()).topicIds());
            }

            public CompletableFuture<Map<String, ResultOrError<Uuid>>> findTopicIds(
                    ControllerRequestContext context, Collection<String> names) {
                var results = new HashMap<String, ResultOrError<Uuid>>();
                findAllTopicIds(context).join().forEach((name, id) -> results.put(name, ResultOrError.of(id)));
                results.keySet().retainAll(names);
                return completedFuture(results);
            }
        });
    }
}
