package minikafka.suite;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsRequestData.DescribeConfigsResource;
import org.apache.kafka.common.message.DescribeConfigsResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.DescribeConfigsResponse.ConfigSource;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;

/** The methods of Kafka's MetadataCache that tests wait on, from a broker's responses. */
public record MetadataView(BrokerNode broker) {
    public boolean hasAliveBroker(int id) {
        return broker.metadata().brokers().find(id) != null;
    }

    public boolean contains(String topic) {
        return topic(topic).isPresent();
    }

    public Optional<Integer> numPartitions(String topic) {
        return topic(topic).map(it -> it.partitions().size());
    }

    public Optional<LeaderAndIsr> getLeaderAndIsr(String topic, int index) {
        return partition(topic, index).map(it ->
            new LeaderAndIsr(it.leaderId(), it.leaderEpoch(), it.isrNodes(), LeaderRecoveryState.RECOVERED, 0));
    }

    public Optional<Node> getPartitionLeaderEndpoint(String topic, int index, ListenerName listener) {
        return partition(topic, index)
            .map(it -> broker.metadata().brokers().find(it.leaderId()))
            .map(leader -> new Node(leader.nodeId(), leader.host(), leader.port()));
    }

    /** The configs that are set on the topic itself. */
    public Properties topicConfig(String topic) {
        var resource = new DescribeConfigsResource()
            .setResourceType(ConfigResource.Type.TOPIC.id())
            .setResourceName(topic)
            .setConfigurationKeys(null);
        DescribeConfigsResponseData response =
            broker.send(new DescribeConfigsRequestData().setResources(List.of(resource)));

        var configs = new Properties();
        response.results().get(0).configs().stream()
            .filter(config -> config.configSource() == ConfigSource.TOPIC_CONFIG.id())
            .forEach(config -> configs.put(config.name(), config.value()));
        return configs;
    }

    public Map<String, Uuid> topicIds() {
        var ids = new HashMap<String, Uuid>();
        broker.metadata().topics().forEach(topic -> ids.put(topic.name(), topic.topicId()));
        return ids;
    }

    private Optional<MetadataResponsePartition> partition(String topic, int index) {
        return topic(topic).stream()
            .flatMap(it -> it.partitions().stream())
            .filter(it -> it.partitionIndex() == index)
            .findFirst();
    }

    private Optional<MetadataResponseTopic> topic(String name) {
        return Optional.ofNullable(broker.metadata().topics().find(name));
    }
}
