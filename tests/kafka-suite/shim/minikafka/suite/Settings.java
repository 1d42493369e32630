package minikafka.suite;

import static java.util.stream.Collectors.joining;

import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import kafka.server.SharedServer;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;

/** Turns the settings that a test gives to Kafka into those of a minikafka node. */
final class Settings {
    static final String AUTHORIZER = "authorizer.class.name";
    static final String PRINCIPAL_BUILDER = "principal.builder.class";
    static final String PROTOCOLS = "listener.security.protocol.map";

    /** The principal builders of the TLS tests, as the mapping rules that give the same users. */
    private static final Map<String, String> MAPPING_RULES = Map.of(
        "kafka.api.SslEndToEndAuthorizationTest$TestPrincipalBuilder",
        "RULE:^(O=A server,.*|.*,CN=super-user)$/server/,DEFAULT",
        "kafka.api.SslAdminIntegrationTest$TestPrincipalBuilder",
        "RULE:^(O=A server,.*|.*,CN=super-user)$/server/,RULE:^.*,CN=client$/client/,RULE:^.*$/ANONYMOUS/");

    private Settings() {}

    /** What brokers and controllers have in common. */
    static Map<String, String> of(SharedServer server, String role) {
        var settings = new TreeMap<String, String>();
        server.brokerConfig().originals().forEach((key, value) -> settings.put(key, text(value)));
        settings.put("process.roles", role);
        settings.put("minikafka.cluster.id", server.clusterId());
        settings.put("controller.quorum.voters", voters(server));

        // A secured node would not start with these, and most tests that set them use no token.
        settings.keySet().removeIf(key -> key.startsWith("delegation.token."));

        String builder = settings.getOrDefault(PRINCIPAL_BUILDER, "");
        if (MAPPING_RULES.containsKey(builder)) {
            settings.remove(PRINCIPAL_BUILDER);
            settings.put("ssl.principal.mapping.rules", MAPPING_RULES.get(builder));
        }
        // This subclass only adds hooks, and the tests that use them fail.
        if (settings.getOrDefault(AUTHORIZER, "").endsWith("$TestableStandardAuthorizer")) {
            settings.put(AUTHORIZER, StandardAuthorizer.class.getName());
        }
        return settings;
    }

    /** A combined node runs as two processes, because tests stop its broker alone. So controllers get other ids. */
    static int controllerId(int nodeId) {
        return nodeId < 1000 ? nodeId + 3000 : nodeId;
    }

    static boolean hasAuthorizer(Map<String, String> settings) {
        return !settings.getOrDefault(AUTHORIZER, "").isEmpty();
    }

    static boolean isSecured(Map<String, String> settings) {
        return hasAuthorizer(settings) || settings.get(PROTOCOLS).matches(".*:(SSL|SASL_).*");
    }

    /** Lets a listener's clients be any user, as Kafka's OAUTHBEARER does by default. */
    static void acceptUnsignedTokens(Map<String, String> settings, String listener) {
        settings.putIfAbsent(
            prefix(listener) + "oauthbearer.sasl.server.callback.handler.class",
            OAuthBearerUnsecuredValidatorCallbackHandler.class.getName());
    }

    static String prefix(String listener) {
        return ListenerName.normalised(listener).configPrefix();
    }

    private static String voters(SharedServer server) {
        return server.controllerQuorumVotersFuture().join().entrySet().stream()
            .map(voter -> controllerId(voter.getKey()) + "@localhost:" + voter.getValue().getPort())
            .collect(joining(","));
    }

    private static String text(Object value) {
        if (value instanceof Password password) {
            return password.value();
        }
        return value instanceof List ? ConfigDef.convertToString(value, ConfigDef.Type.LIST) : value.toString();
    }
}
