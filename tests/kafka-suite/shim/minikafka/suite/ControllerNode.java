package minikafka.suite;

import static java.util.stream.Collectors.joining;

import java.nio.file.Files;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import javax.security.auth.login.Configuration;
import kafka.server.SharedServer;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.common.metadata.UserScramCredentialRecord;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;

/** The process of a controller. */
public final class ControllerNode {
    public final NodeProcess node = new NodeProcess("controller");
    public final CompletableFuture<Integer> port = new CompletableFuture<>();
    public final Cluster cluster;

    private final SharedServer server;
    private final String directory = Unchecked.get(() -> Files.createTempDirectory("controller").toString());

    public ControllerNode(SharedServer server, BootstrapMetadata bootstrap) {
        this.server = server;
        cluster = Cluster.of(server);
        cluster.bootstrap = bootstrap;
    }

    public void start() {
        String listener = server.controllerConfig().controllerListenerNames().get(0);
        // The Scala harness learns the voters from this port.
        port.complete(Ports.of(server, listener, port.getNow(0)));

        var settings = Settings.of(server, "controller");
        // Only nodes connect to a controller, and brokers authorize the requests that they forward.
        settings.keySet().removeIf(key -> key.matches("(ssl|sasl|listener\\.name|advertised|inter\\.broker)\\..*"));
        settings.keySet().removeAll(List.of(Settings.AUTHORIZER, Settings.PRINCIPAL_BUILDER, "broker.id", "log.dir"));
        settings.put("node.id", String.valueOf(Settings.controllerId(server.nodeId())));
        settings.put("controller.listener.names", listener);
        settings.put("listeners", listener + "://localhost:" + port.join());
        settings.put(Settings.PROTOCOLS, listener + ":PLAINTEXT");
        settings.put("log.dirs", directory);
        settings.put("metadata.log.dir", directory);
        settings.put("minikafka.auto.finalize.enable", "true");
        if (!scramCredentials().isEmpty()) {
            settings.put("minikafka.initial.scram.credentials", scramCredentials());
        }
        node.start(settings);
        registerMeters();
    }

    /** Kafka has one registry for all nodes of a test. */
    private void registerMeters() {
        new MeterView(() -> (long) node.metric("kafka_controller_controllerstats_uncleanleaderelections_total"))
            .register("kafka.controller", "ControllerStats", "UncleanLeaderElectionsPerSec", "");
        Map.of("Produce", "producer_byte_rate", "FetchConsumer", "consumer_byte_rate").forEach((request, key) ->
            new MeterView(() -> cluster.brokers.stream().mapToLong(it -> new QuotaView(it, key).throttleMs()).sum())
                .register("kafka.network", "RequestMetrics", "ThrottleTimeMs", ",request=" + request));
    }

    private String scramCredentials() {
        return cluster.bootstrap.records().stream()
            .map(record -> record.message())
            .filter(UserScramCredentialRecord.class::isInstance)
            .map(UserScramCredentialRecord.class::cast)
            .map(user -> "%s=[name=%s,password=%s]".formatted(
                ScramMechanism.fromType(user.mechanism()).mechanismName(), user.name(), password(user.name())))
            .collect(joining(";"));
    }

    /** A record has only derived keys. Its user is the one as which Kafka's brokers log in to each other. */
    private static Object password(String user) {
        return Arrays.stream(Configuration.getConfiguration().getAppConfigurationEntry("KafkaServer"))
            .filter(module -> user.equals(module.getOptions().get("username")))
            .findFirst()
            .orElseThrow()
            .getOptions()
            .get("password");
    }
}
