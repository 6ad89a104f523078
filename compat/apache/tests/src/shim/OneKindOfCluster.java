package shim;

import org.apache.kafka.common.test.api.*;
import org.junit.jupiter.api.extension.*;

import java.util.Arrays;

/** Saves time: a test that has both kinds of cluster runs only with separate controllers. */
public class OneKindOfCluster implements ExecutionCondition {
    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext c) {
        if (!Boolean.getBoolean("shim.both") && c.getDisplayName().contains("Type=Raft-Combined")) {
            ClusterTest t = c.getRequiredTestMethod().getAnnotation(ClusterTest.class);
            ClusterTests many = c.getRequiredTestMethod().getAnnotation(ClusterTests.class);
            if (many != null) t = many.value()[0];
            ClusterTestDefaults d =
                    c.getRequiredTestClass().getAnnotation(ClusterTestDefaults.class);
            Type[] types =
                    t != null && t.types().length > 0
                            ? t.types()
                            : d != null ? d.types() : Type.values();
            if (t != null && Arrays.asList(types).contains(Type.KRAFT))
                return ConditionEvaluationResult.disabled("it also runs with separate controllers");
        }
        return ConditionEvaluationResult.enabled("");
    }
}
