package minikafka.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * Gives a test class a cluster of real processes, and heals it after each test.
 *
 * <pre>{@code
 * @RegisterExtension
 * static final MiniKafka kafka = new MiniKafka("--topic", "orders");
 * }</pre>
 *
 * <p>The methods take the arguments of the {@code minikafka} command that they are named after. A test that injects a
 * fault fails if no client ever connects, because it has then tested another cluster.
 */
public final class MiniKafka implements ExecutionCondition, BeforeEachCallback, AfterEachCallback, AfterAllCallback {
    /** Spring Boot reads the first, and Quarkus and Micronaut the second. */
    private static final List<String> PROPERTIES = List.of("spring.kafka.bootstrap-servers", "kafka.bootstrap.servers");

    private static final String CLUSTER_VARIABLES = "MINIKAFKA_(BOOTSTRAP|COMMAND_CONFIG|UI.*)";

    private static final Pattern BOOTSTRAP = Pattern.compile("\"bootstrap\":\"([^\"]+)\"");

    private static final Pattern BROKERS = Pattern.compile("--brokers[ =](\\d{1,9})");

    /** Quarkus runs a copy of the test class, whose extension finds the variables in properties with this prefix. */
    private static final String SHARED = "minikafka.junit.";

    private final List<String> flags;
    /** What points a command at this cluster. */
    private final Map<String, String> variables = new HashMap<>();

    private final Map<String, String> replacedProperties = new HashMap<>();
    /** The class that started the cluster. Its nested classes share it. */
    private String owner;

    private Path directory;
    /** Null if the cluster belongs to {@code minikafka run}. */
    private Process supervisor;

    private boolean hasInjectedFault;
    private boolean hasSeenClient;

    /**
     * Takes flags of {@code minikafka up}. Without any, a test under {@code minikafka run} uses the cluster of that.
     */
    public MiniKafka(String... flags) {
        this.flags = List.of(flags);
    }

    /** The value for a client's {@code bootstrap.servers}. */
    public String bootstrapServers() {
        return variables().get("MINIKAFKA_BOOTSTRAP");
    }

    /** Crashes nodes, as in {@code kill("2")} or {@code kill("--leader-of", "orders:0")}. */
    public void kill(String... arguments) {
        inject("kill", arguments);
    }

    /** Fails client requests, as in {@code fail("produce", "--error", "NOT_ENOUGH_REPLICAS", "--count", "1")}. */
    public void fail(String... arguments) {
        inject("fail", arguments);
    }

    /** Ends all faults, and returns when the cluster is healthy. */
    public void heal() {
        run("lab", "heal", "--wait");
    }

    /** Runs any {@code minikafka} command against this cluster, and returns its output. Throws if it fails. */
    public String run(String... arguments) {
        List<String> words = List.of(arguments);
        ProcessBuilder builder = command(words);
        builder.environment().putAll(variables());

        // Files, because a timeout cannot interrupt the reading of a pipe.
        try (var output = new TemporaryFile(); var errors = new TemporaryFile()) {
            Process process = builder.redirectOutput(output.path.toFile()).redirectError(errors.path.toFile()).start();
            try {
                process.getOutputStream().close();
                if (process.waitFor() != 0) {
                    throw failure(words, errors.path);
                }
            } finally {
                process.destroyForcibly();
            }
            return new String(Files.readAllBytes(output.path), UTF_8);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException("`minikafka " + String.join(" ", words) + "` was interrupted", error);
        }
    }

    /** Starts the cluster. Quarkus and Micronaut start the application in a {@code beforeAll} that precedes ours. */
    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        if (owner == null && context.getTestMethod().isEmpty()) {
            try {
                open(context);
            } catch (IOException | RuntimeException error) {
                // JUnit calls no afterAll after a failed condition.
                close();
                throw new IllegalStateException(error.getMessage(), error);
            }
        }
        return ConditionEvaluationResult.enabled(null);
    }

    private void open(ExtensionContext context) throws IOException {
        owner = context.getUniqueId();
        directory = Files.createTempDirectory("minikafka-");

        boolean isUnderRun = System.getenv().keySet().stream().anyMatch(name -> name.startsWith("MINIKAFKA_RUN_"));
        if (isUnderRun && flags.isEmpty()) {
            variables.putAll(System.getenv());
            variables.keySet().removeIf(name -> !name.matches(CLUSTER_VARIABLES));
        } else {
            start();
        }

        PROPERTIES.forEach(name -> setProperty(name, bootstrapServers()));
        variables.forEach((name, value) -> setProperty(SHARED + name, value));
    }

    private void setProperty(String name, String value) {
        replacedProperties.put(name, System.setProperty(name, value));
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        if (owner == null) {
            throw notStarted();
        }
    }

    @Override
    public void afterEach(ExtensionContext context) {
        if (owner == null) {
            return;
        }
        boolean wasBroken = hasInjectedFault;
        hasInjectedFault = false;
        heal();

        if (wasBroken && !lookForClient()) {
            throw new AssertionError("the test injected a fault, but no client has connected to " + bootstrapServers()
                    + ". Give the application bootstrapServers(); with Spring, add @DirtiesContext to the class");
        }
    }

    @Override
    public void afterAll(ExtensionContext context) {
        if (context.getUniqueId().equals(owner)) {
            close();
        }
    }

    private void close() {
        replacedProperties.forEach((name, value) -> {
            if (value == null) {
                System.clearProperty(name);
            } else {
                System.setProperty(name, value);
            }
        });

        try {
            if (supervisor != null) {
                // The cluster ends with its input, and so also with a JVM that is killed.
                supervisor.getOutputStream().close();
                supervisor.onExit().join();
            }
            if (directory != null) {
                try (Stream<Path> paths = Files.walk(directory)) {
                    paths.sorted(Comparator.reverseOrder()).map(Path::toFile).forEach(File::delete);
                }
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }

        directory = null;
        owner = null;
        supervisor = null;
        hasSeenClient = false;
        variables.clear();
        replacedProperties.clear();
    }

    private void start() throws IOException {
        Path data = directory.resolve("cluster");
        List<String> arguments = new ArrayList<>(List.of("up", "--lab", "--fast", "--json", "--until-eof"));
        arguments.add("--data-dir=" + data);
        if (!hasFlag("--base-port")) {
            arguments.add("--base-port=0");
        }
        if (!hasFlag("--controllers") && !hasFlag("--combined")) {
            arguments.add("--controllers=1");
        }
        // A topic that is created automatically should survive its leader too.
        Matcher brokers = BROKERS.matcher(String.join(" ", flags));
        int replicas = brokers.find() ? Math.min(3, Integer.parseInt(brokers.group(1))) : 3;
        arguments.add("-Xdefault.replication.factor=" + replicas);
        arguments.addAll(flags);

        Path errors = directory.resolve("errors");
        supervisor = command(arguments).redirectError(errors.toFile()).start();
        // Later events are of no use here, and would fill the pipe.
        try (var events = new BufferedReader(new InputStreamReader(supervisor.getInputStream(), UTF_8))) {
            String ready = events.lines().filter(it -> it.contains("\"event\":\"ready\"")).findFirst().orElse("");
            Matcher bootstrap = BOOTSTRAP.matcher(ready);
            if (!bootstrap.find()) {
                throw failure(arguments, errors);
            }
            variables.put("MINIKAFKA_BOOTSTRAP", bootstrap.group(1));
        }

        variables.put("MINIKAFKA_UI", Files.readString(data.resolve("config/ui-address")).strip());
        // As under `minikafka run`, `health` then checks this cluster and not a local node.
        variables.put("MINIKAFKA_RUN_FIXTURE", "1");
        Path credentials = data.resolve("security/client.properties");
        if (Files.exists(credentials)) {
            variables.put("MINIKAFKA_COMMAND_CONFIG", credentials.toString());
        }
    }

    private boolean hasFlag(String name) {
        return flags.stream().anyMatch(flag -> flag.equals(name) || flag.startsWith(name + "="));
    }

    private void inject(String action, String[] arguments) {
        // A broker that is killed forgets its clients.
        lookForClient();
        run(Stream.concat(Stream.of("lab", action), Stream.of(arguments)).toArray(String[]::new));
        hasInjectedFault = true;
    }

    private boolean lookForClient() {
        try {
            hasSeenClient = hasSeenClient || run("clients", "--output=json").contains("\"client_id\"");
        } catch (IllegalStateException noBrokerResponds) {
            // The test may have killed them all, and there is another look after it.
        }
        return hasSeenClient;
    }

    private Map<String, String> variables() {
        if (owner != null) {
            return variables;
        }

        Map<String, String> shared = new HashMap<>();
        for (String name : System.getProperties().stringPropertyNames()) {
            if (name.startsWith(SHARED)) {
                shared.put(name.substring(SHARED.length()), System.getProperty(name));
            }
        }
        if (shared.isEmpty()) {
            throw notStarted();
        }
        return shared;
    }

    private static IllegalStateException notStarted() {
        return new IllegalStateException("the cluster has not started; use a static field with @RegisterExtension");
    }

    private ProcessBuilder command(List<String> arguments) {
        ProcessBuilder builder = new ProcessBuilder(executable());
        builder.command().addAll(arguments);
        // These would configure the nodes, or point the command at another cluster.
        builder.environment().keySet().removeIf(name -> name.matches("KAFKA_.*|" + CLUSTER_VARIABLES));
        return builder;
    }

    /** An IDE may lack the shell's path, so this also looks where Cargo installs. */
    private static String executable() {
        String given = System.getenv("MINIKAFKA_BIN");
        if (given != null && !given.isEmpty()) {
            if (given.contains("/") && !new File(given).canExecute()) {
                throw new IllegalStateException("MINIKAFKA_BIN is " + given + ", which is not a program");
            }
            return given;
        }
        Stream<String> path = Stream.of(System.getenv().getOrDefault("PATH", "").split(File.pathSeparator));
        return Stream.concat(path, Stream.of(System.getProperty("user.home") + "/.cargo/bin"))
                .map(folder -> new File(folder, "minikafka"))
                .filter(file -> file.isFile() && file.canExecute())
                .map(File::getAbsolutePath)
                .findFirst()
                .orElseThrow(() -> new IllegalStateException("minikafka is not on the path; set MINIKAFKA_BIN"));
    }

    private static IllegalStateException failure(List<String> arguments, Path errors) throws IOException {
        String message = new String(Files.readAllBytes(errors), UTF_8).strip();
        return new IllegalStateException("`minikafka " + String.join(" ", arguments) + "` failed: " + message);
    }

    private record TemporaryFile(Path path) implements AutoCloseable {
        TemporaryFile() throws IOException {
            this(Files.createTempFile("minikafka-", null));
        }

        @Override
        public void close() throws IOException {
            Files.delete(path);
        }
    }
}
