package minikafka.junit;

import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.extension.ExtensionContext;

/** Collects what is wrong with a test or a class, so that one problem does not hide another. */
final class Verdict {
    private final ExtensionContext context;
    private final boolean isStrict;
    private final List<String> failures = new ArrayList<>();

    Verdict(ExtensionContext context, boolean isStrict) {
        this.context = context;
        this.isStrict = isStrict;
    }

    void fail(String problem) {
        failures.add(problem);
    }

    /** Only warns a test that has failed or was aborted, because that did not run to its end. */
    void failIfStrict(String problem) {
        if (isStrict && !hasThrown()) {
            fail(problem);
        } else {
            warn(problem);
        }
    }

    /** Prints, because Maven does not show JUnit's report entries. */
    void warn(String problem) {
        String method = context.getTestMethod().map(it -> "." + it.getName()).orElse("");
        String name = context.getRequiredTestClass().getSimpleName() + method;
        System.err.println("minikafka: warning: " + name + ": " + problem);
    }

    boolean hasThrown() {
        return context.getExecutionException().isPresent();
    }

    void throwIfFailed() {
        if (!failures.isEmpty()) {
            throw new AssertionError(String.join("\n", failures));
        }
    }
}
