package minikafka.suite;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.lang.ProcessBuilder.Redirect;
import java.net.URL;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.TimeUnit;

/** One minikafka process. */
public final class NodeProcess {
    private static final String HTTP_TOKEN = "kafka-suite-http-token";
    private static final String JAAS_FILE = "java.security.auth.login.config";
    private static final ObjectMapper JSON = new ObjectMapper();

    private final String role;
    private final int httpPort = Ports.next();
    private volatile Process process;

    NodeProcess(String role) {
        this.role = role;
    }

    /** Starts the process, and waits until it is ready. */
    void start(Map<String, String> settings) {
        Path log = Runner.currentTest().resolve(role + "-" + settings.get("node.id") + ".log");
        Unchecked.get(() -> {
            spawn(settings, log);
            while (!isReady()) {
                if (!process.isAlive()) {
                    throw new IllegalStateException("the " + role + " did not start:\n" + Files.readString(log));
                }
                Thread.sleep(20);
            }
            return null;
        });
    }

    private void spawn(Map<String, String> settings, Path log) throws IOException {
        var properties = new Properties();
        properties.putAll(settings);
        properties.put("minikafka.http.listen", "127.0.0.1:" + httpPort);
        if (Settings.isSecured(settings)) {
            properties.put("minikafka.http.token", HTTP_TOKEN);
        }
        Path file = Path.of(log.toString().replaceAll("log$", "properties"));
        try (var writer = Files.newBufferedWriter(file)) {
            properties.store(writer, null);
        }

        var command = new ProcessBuilder(System.getenv("MINIKAFKA_BIN"), role, "--config", file.toString())
            .redirectErrorStream(true)
            .redirectOutput(Redirect.appendTo(log.toFile()));
        if (System.getProperty(JAAS_FILE) != null) {
            command.environment().put("KAFKA_OPTS", "-D" + JAAS_FILE + "=" + System.getProperty(JAAS_FILE));
        }
        // Until it runs its program, a child process holds the sockets that Ports is closing.
        synchronized (Ports.class) {
            process = command.start();
        }
    }

    /** Sends SIGTERM, and waits for the exit. */
    public void stop() {
        if (!isRunning()) {
            return;
        }
        process.destroy();
        if (!Unchecked.get(() -> process.waitFor(60, TimeUnit.SECONDS))) {
            process.destroyForcibly();
            throw new IllegalStateException("the " + role + " did not stop within 60 s");
        }
    }

    public boolean isRunning() {
        return process != null && process.isAlive();
    }

    public JsonNode state() {
        return Unchecked.get(() -> JSON.readTree(get("/v1/state")));
    }

    /** The value of a series of /metrics, given with its labels. */
    double metric(String series) {
        var lines = Unchecked.get(() -> get("/metrics")).lines().filter(line -> line.startsWith(series + " "));
        return Double.parseDouble(lines.findFirst().orElseThrow().substring(series.length()));
    }

    private boolean isReady() {
        try {
            return JSON.readTree(get("/health/ready")).get("ready").asBoolean();
        } catch (IOException notYet) {
            return false;
        }
    }

    private String get(String route) throws IOException {
        var request = new URL("http://127.0.0.1:" + httpPort + route).openConnection();
        request.setRequestProperty("Authorization", "Bearer " + HTTP_TOKEN);
        request.setReadTimeout(30_000);
        try (var body = request.getInputStream()) {
            return new String(body.readAllBytes(), UTF_8);
        }
    }
}
