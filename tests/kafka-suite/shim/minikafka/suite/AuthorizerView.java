package minikafka.suite;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.List;
import java.util.concurrent.CompletionStage;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.CreateAclsResponseData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsResponseData;
import org.apache.kafka.common.message.DescribeAclsResponseData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsResponse;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.AclDeleteResult.AclBindingDeleteResult;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.Authorizer;
import scala.Option;

/** The methods of Kafka's Authorizer with which tests set ACLs and wait for them, as requests to a broker. */
public record AuthorizerView(BrokerNode broker) {
    public static Option<Plugin<Authorizer>> plugin(BrokerNode broker) {
        if (broker.config.getString(Settings.AUTHORIZER).isEmpty()) {
            return Option.empty();
        }
        return Option.apply(Plugin.wrapInstance(Partial.of(Authorizer.class, new AuthorizerView(broker)), null, ""));
    }

    public Iterable<AclBinding> acls(AclBindingFilter filter) {
        DescribeAclsResponseData response = broker.send(new DescribeAclsRequest.Builder(filter).build().data());
        Errors.forCode(response.errorCode()).maybeThrow();
        return DescribeAclsResponse.aclBindings(response.resources());
    }

    public List<? extends CompletionStage<AclCreateResult>> createAcls(
            AuthorizableRequestContext context, List<AclBinding> acls) {
        var creations = acls.stream().map(CreateAclsRequest::aclCreation).toList();
        CreateAclsResponseData response = broker.send(new CreateAclsRequestData().setCreations(creations));
        response.results().forEach(result -> Errors.forCode(result.errorCode()).maybeThrow());
        return response.results().stream().map(result -> completedFuture(AclCreateResult.SUCCESS)).toList();
    }

    public List<? extends CompletionStage<AclDeleteResult>> deleteAcls(
            AuthorizableRequestContext context, List<AclBindingFilter> filters) {
        var deletions = filters.stream().map(DeleteAclsRequest::deleteAclsFilter).toList();
        DeleteAclsResponseData response = broker.send(new DeleteAclsRequestData().setFilters(deletions));
        response.filterResults().forEach(result -> Errors.forCode(result.errorCode()).maybeThrow());
        return response.filterResults().stream()
            .map(result -> result.matchingAcls().stream().map(DeleteAclsResponse::aclBinding))
            .map(deleted -> completedFuture(new AclDeleteResult(deleted.map(AclBindingDeleteResult::new).toList())))
            .toList();
    }
}
