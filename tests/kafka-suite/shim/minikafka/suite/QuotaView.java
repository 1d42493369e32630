package minikafka.suite;

import java.util.List;
import java.util.Optional;
import org.apache.kafka.common.message.DescribeClientQuotasResponseData;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.quota.ClientQuotaFilterComponent;
import org.apache.kafka.common.requests.DescribeClientQuotasRequest;
import org.apache.kafka.server.quota.ControllerMutationQuotaManager;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;

/** The method of Kafka's ControllerMutationQuotaManager with which tests wait for a user's quota. */
public record QuotaView(BrokerNode broker) {
    public static QuotaManagers managers(BrokerNode broker) {
        var mutations = Partial.of(ControllerMutationQuotaManager.class, new QuotaView(broker));
        return new QuotaManagers(null, null, null, mutations, null, null, null, Optional.empty());
    }

    public Quota quota(String user, String clientId) {
        var filter = ClientQuotaFilter.containsOnly(List.of(ClientQuotaFilterComponent.ofEntity(ClientQuotaEntity.USER, user)));
        DescribeClientQuotasResponseData response = broker.send(new DescribeClientQuotasRequest.Builder(filter).build().data());
        return Quota.upperBound(response.entries().stream()
            .flatMap(entry -> entry.values().stream())
            .filter(value -> value.key().equals("controller_mutation_rate"))
            .map(value -> value.value())
            .findFirst()
            .orElse((double) Long.MAX_VALUE));
    }
}
