package minikafka.suite;

import static java.util.stream.Collectors.joining;

import java.io.File;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.common.Endpoint;
import org.apache.kafka.common.message.MetadataRequestData;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.utils.Utils;
import scala.jdk.javaapi.CollectionConverters;

/** The process of a broker. Its ports survive a restart. */
public final class BrokerNode {
    /** On a secured broker, the plaintext listener for other nodes. They cannot use SASL, as Kafka's do. */
    private static final String NODES = "NODES";
    /** On a secured broker, the listener and the super user for the shim's own requests. */
    private static final String SHIM = "SHIM";

    /** The broker binds `port`. Clients connect to `publicPort`, which differs if there is a relay. */
    private record Listener(String name, SecurityProtocol protocol, int port, int publicPort) {}

    public final NodeProcess node = new NodeProcess("broker");
    public final SharedServer server;
    public final KafkaConfig config;
    public final File directory;

    private final Cluster cluster;
    private final Map<String, Listener> listeners = new LinkedHashMap<>();
    private final List<Relay> relays = new ArrayList<>();
    private volatile boolean started;
    private volatile MetadataResponseData lastMetadata;

    public BrokerNode(SharedServer server) {
        this.server = server;
        // Tests read this key to choose their request versions. Unreleased ones are no part of Kafka 4.4.
        var originals = new HashMap<>(server.brokerConfig().originals());
        originals.put("unstable.api.versions.enable", "false");
        config = new KafkaConfig(originals, false);
        directory = new File(config.logDirs().get(0));
        cluster = Cluster.of(server);
        cluster.brokers.add(this);
    }

    public synchronized void start() {
        if (node.isRunning()) {
            return;
        }
        var settings = Settings.of(server, "broker");
        if (listeners.isEmpty()) {
            chooseListeners(settings);
        }
        configureListeners(settings);
        settings.remove("log.dir");
        settings.put("log.dirs", directory.getPath());

        // The harness has formatted the directory for Kafka.
        if (cluster.directories.add(directory.getPath())) {
            Unchecked.get(() -> {
                Utils.delete(directory);
                return directory.mkdirs();
            });
        }
        node.start(settings);
        cluster.setFeatures(this);
        started = true;
    }

    public void stop() {
        if (isReady()) {
            Utils.swallow(() -> lastMetadata = metadata());
        }
        started = false;
        node.stop();
        relays.forEach(Relay::close);
        relays.clear();
    }

    public boolean isReady() {
        return started && node.isRunning();
    }

    public int port(String listener) {
        return listeners.get(listener).publicPort();
    }

    /** The port of the first listener that the test configured. */
    public int firstPort() {
        return listeners.values().iterator().next().publicPort();
    }

    /** All brokers and topics. Like Kafka's metadata cache, a stopped broker still has its last view. */
    MetadataResponseData metadata() {
        return started ? send(new MetadataRequestData().setTopics(null)) : lastMetadata;
    }

    /** Sends a request with every permission. */
    public <R extends ApiMessage> R send(ApiMessage request) {
        boolean secured = listeners.containsKey(SHIM);
        return Unchecked.get(() -> {
            try (var connection = new Connection(secured ? port(SHIM) : firstPort())) {
                if (secured) {
                    connection.logIn(SHIM);
                }
                return connection.send(request);
            }
        });
    }

    private void chooseListeners(Map<String, String> settings) {
        boolean secured = Settings.hasAuthorizer(settings);
        for (Endpoint endpoint : CollectionConverters.asJava(config.listeners())) {
            String name = endpoint.listener();
            if (config.controllerListenerNames().contains(name)) {
                continue;
            }
            int port = Ports.of(server, name, endpoint.port());
            boolean plaintext = endpoint.securityProtocol() == SecurityProtocol.PLAINTEXT;
            if (plaintext && settings.containsKey(Settings.PRINCIPAL_BUILDER)) {
                listeners.put(name, new Listener(name, SecurityProtocol.SASL_PLAINTEXT, Ports.next(), port));
            } else {
                listeners.put(name, new Listener(name, endpoint.securityProtocol(), port, port));
            }
            secured |= listeners.get(name).protocol() != SecurityProtocol.PLAINTEXT;
        }

        if (secured) {
            int nodes = Ports.next();
            int shim = Ports.next();
            listeners.put(NODES, new Listener(NODES, SecurityProtocol.PLAINTEXT, nodes, nodes));
            listeners.put(SHIM, new Listener(SHIM, SecurityProtocol.SASL_PLAINTEXT, shim, shim));
        }
    }

    private void configureListeners(Map<String, String> settings) {
        settings.put("listeners", joined(it -> it.name() + "://localhost:" + it.port()));
        settings.put("advertised.listeners", joined(it -> it.name() + "://localhost:" + it.publicPort()));
        String controller = config.controllerListenerNames().get(0) + ":PLAINTEXT";
        settings.put(Settings.PROTOCOLS, joined(it -> it.name() + ":" + it.protocol()) + "," + controller);
        if (!listeners.containsKey(SHIM)) {
            return;
        }

        settings.remove("security.inter.broker.protocol");
        settings.put("inter.broker.listener.name", NODES);
        settings.merge("super.users", "User:" + SHIM, (others, shim) -> others + ";" + shim);
        String builder = settings.get(Settings.PRINCIPAL_BUILDER);
        boolean offersOAuth = settings.getOrDefault("sasl.enabled.mechanisms", "").contains("OAUTHBEARER");
        for (Listener listener : listeners.values()) {
            boolean relayed = listener.port() != listener.publicPort();
            if (relayed) {
                settings.remove(Settings.PRINCIPAL_BUILDER);
                relays.add(new Relay(builder, listener.name(), listener.publicPort(), listener.port()));
            }
            if (relayed || listener.name().equals(SHIM)) {
                settings.put(Settings.prefix(listener.name()) + "sasl.enabled.mechanisms", "OAUTHBEARER");
                Settings.acceptUnsignedTokens(settings, listener.name());
            } else if (offersOAuth && listener.protocol().name.startsWith("SASL")) {
                Settings.acceptUnsignedTokens(settings, listener.name());
            }
        }
    }

    private String joined(Function<Listener, String> format) {
        return listeners.values().stream().map(format).collect(joining(","));
    }
}
