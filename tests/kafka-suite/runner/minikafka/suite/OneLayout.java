package minikafka.suite;

import java.util.List;
import org.apache.kafka.common.test.api.ClusterTest;
import org.apache.kafka.common.test.api.ClusterTestDefaults;
import org.apache.kafka.common.test.api.Type;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;

/** Skips a test on combined nodes if it also runs on separate ones: the shim starts the same processes for both. */
public final class OneLayout implements ExecutionCondition {
    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        if (context.getDisplayName().contains("Type=Raft-Combined") && layouts(context).contains(Type.KRAFT)) {
            return ConditionEvaluationResult.disabled("it also runs on separate nodes");
        }
        return ConditionEvaluationResult.enabled("it repeats no other test");
    }

    /** The layouts of the method's ClusterTest annotation. Empty if it describes its clusters in another way. */
    private static List<Type> layouts(ExtensionContext context) {
        var test = context.getRequiredTestMethod().getAnnotation(ClusterTest.class);
        if (test == null) {
            return List.of();
        }
        if (test.types().length > 0) {
            return List.of(test.types());
        }
        var defaults = context.getRequiredTestClass().getAnnotation(ClusterTestDefaults.class);
        return List.of(defaults == null ? Type.values() : defaults.types());
    }
}
