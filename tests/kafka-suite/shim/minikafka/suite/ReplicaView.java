package minikafka.suite;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.File;
import java.util.Collection;
import java.util.List;
import java.util.Optional;
import kafka.cluster.Partition;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.storage.internals.log.LogManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.jdk.javaapi.OptionConverters;

/** The methods of Kafka's ReplicaManager and LogManager that tests wait on, from a broker's /v1/state. */
public record ReplicaView(BrokerNode broker) {
    public MetadataCache metadataCache() {
        return Partial.of(MetadataCache.class, new MetadataView(broker));
    }

    public LogManager logManager() {
        return Partial.of(LogManager.class, this);
    }

    public Collection<File> liveLogDirs() {
        return List.of(broker.directory);
    }

    public Option<Partition> onlinePartition(TopicPartition partition) {
        return OptionConverters.toScala(replica(partition).map(replica -> Partial.of(Partition.class, replica)));
    }

    public Option<UnifiedLog> localLog(TopicPartition partition) {
        return OptionConverters.toScala(getLog(partition));
    }

    public Optional<UnifiedLog> getLog(TopicPartition partition) {
        return replica(partition).map(replica -> Partial.of(UnifiedLog.class, replica));
    }

    public Optional<UnifiedLog> getLog(TopicPartition partition, boolean future) {
        return future ? Optional.empty() : getLog(partition);
    }

    private Optional<Replica> replica(TopicPartition partition) {
        if (!broker.isReady()) {
            return Optional.empty();
        }
        for (JsonNode state : broker.node.state().get("replicas")) {
            if (partition.equals(new TopicPartition(state.get("topic").asText(), state.get("partition").asInt()))) {
                return Optional.of(new Replica(state, new File(broker.directory, partition.toString())));
            }
        }
        return Optional.empty();
    }

    /** The methods of Partition and UnifiedLog. */
    public record Replica(JsonNode state, File dir) {
        public int getLeaderEpoch() {
            return state.get("leader_epoch").asInt();
        }

        public Option<Integer> leaderReplicaIdOpt() {
            return state.get("leader").isNull() ? Option.empty() : Option.apply(state.get("leader").asInt());
        }

        public Option<UnifiedLog> leaderLogIfLocal() {
            boolean leads = state.get("role").asText().equals("leader");
            return leads ? Option.apply(Partial.of(UnifiedLog.class, this)) : Option.empty();
        }

        public long logStartOffset() {
            return state.get("log_start_offset").asLong();
        }

        public long logEndOffset() {
            return state.get("log_end_offset").asLong();
        }
    }
}
