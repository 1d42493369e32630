package minikafka.suite;

import java.io.IOException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.TestSource;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runner DIRECTORY CLASS [METHOD...] runs tests one after another. For each it writes DIRECTORY/TEST/result, whose
 * first line is SUCCESSFUL, FAILED or ABORTED. The shim puts the logs of the nodes beside that file.
 */
public final class Runner implements TestExecutionListener {
    private static volatile Path currentTest;

    private final Path results;

    private Runner(Path results) {
        this.results = results;
    }

    public static void main(String[] arguments) {
        var methods = List.of(arguments).subList(2, arguments.length);
        PostDiscoveryFilter wanted =
            test -> FilterResult.includedIf(methods.isEmpty() || methods.contains(methodName(test.getSource())));
        var request = LauncherDiscoveryRequestBuilder.request()
            .selectors(DiscoverySelectors.selectClass(arguments[1]))
            .filters(wanted)
            .build();

        ReusedKeys.install();
        // JUnit's timeouts only interrupt a test, which may ignore that.
        CompletableFuture.delayedExecutor(1, TimeUnit.HOURS, Runnable::run).execute(() -> exit(1));
        LauncherFactory.create().execute(request, new Runner(Path.of(arguments[0])));
        exit(0);
    }

    /** Does not wait for the threads that a failed test has left behind. */
    private static void exit(int code) {
        killNodes();
        Runtime.getRuntime().halt(code);
    }

    private static void killNodes() {
        ProcessHandle.current().children().forEach(ProcessHandle::destroyForcibly);
    }

    /** The directory of the test that is running. */
    public static Path currentTest() {
        return currentTest;
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        if (test.isTest()) {
            System.out.println("== " + name(test));
            currentTest = results.resolve(name(test));
            currentTest.toFile().mkdirs();
            ReusedKeys.startTest();
        }
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        // A class or a method with parameters has a result of its own only if it fails outside its tests.
        if (!test.isTest() && result.getThrowable().isEmpty()) {
            return;
        }
        killNodes();

        var text = new StringWriter().append(result.getStatus() + "\n" + test.getDisplayName() + "\n");
        result.getThrowable().ifPresent(error -> error.printStackTrace(new PrintWriter(text)));
        try {
            Files.writeString(Files.createDirectories(results.resolve(name(test))).resolve("result"), text.toString());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** The method's name, and for one with several invocations their number, as in testFetch#2. */
    private static String name(TestIdentifier test) {
        var last = test.getUniqueIdObject().getLastSegment();
        String number = last.getType().equals("test-template-invocation") ? last.getValue() : "";
        return methodName(test.getSource()) + number;
    }

    private static String methodName(Optional<TestSource> source) {
        return source.orElse(null) instanceof MethodSource method ? method.getMethodName() : "class";
    }
}
