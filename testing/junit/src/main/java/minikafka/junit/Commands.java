package minikafka.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/** Runs {@code minikafka} commands against the cluster that these environment variables name. */
record Commands(Map<String, String> variables) {
    static final String CLUSTER_VARIABLES = "MINIKAFKA_(BOOTSTRAP|COMMAND_CONFIG|UI.*)";

    String bootstrapServers() {
        return variables.get("MINIKAFKA_BOOTSTRAP");
    }

    /** Returns the command's output, or throws its error. */
    String run(String... arguments) {
        List<String> words = List.of(arguments);
        ProcessBuilder builder = command(words);
        builder.environment().putAll(variables);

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

    static ProcessBuilder command(List<String> arguments) {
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
                .map(directory -> new File(directory, "minikafka"))
                .filter(file -> file.isFile() && file.canExecute())
                .map(File::getAbsolutePath)
                .findFirst()
                .orElseThrow(() -> new IllegalStateException("minikafka is not on the path; set MINIKAFKA_BIN"));
    }

    static IllegalStateException failure(List<String> arguments, Path errors) throws IOException {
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
