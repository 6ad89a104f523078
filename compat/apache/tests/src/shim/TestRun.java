package shim;

import org.mockito.Mockito;

import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/** The nodes of one running test, and what has happened to them. */
final class TestRun {
    static final InheritableThreadLocal<TestRun> CURRENT = new InheritableThreadLocal<>();

    /** An Error, because the tests retry after exceptions. */
    static class NeedsInternals extends Error {
        NeedsInternals(String method) {
            super(method);
        }
    }

    final Path dir; // For the settings and the output of the nodes.
    final long beganMs = System.currentTimeMillis();
    final List<Node> nodes = new CopyOnWriteArrayList<>();
    final List<String> notes = new CopyOnWriteArrayList<>();
    volatile String internals; // The last method that a fake could not answer.

    TestRun(Path dir) {
        this.dir = dir;
    }

    /** Returns an object of one of Kafka's classes that has only the given methods. */
    <T> T fake(Class<T> type, Fakes.Methods methods) {
        return Mockito.mock(
                type,
                Mockito.withSettings()
                        .stubOnly()
                        .defaultAnswer(
                                call -> {
                                    String name = call.getMethod().getName();
                                    if (name.equals("toString")) return type.getSimpleName();
                                    // Scala asks for the default of an argument with such a method.
                                    if (name.contains("$default$")
                                            && call.getMethod().getReturnType() == boolean.class)
                                        return false;
                                    Object result = methods.call(name, call.getArguments());
                                    if (result != Fakes.UNKNOWN) return result;
                                    internals = type.getSimpleName() + "." + name;
                                    throw new NeedsInternals(internals);
                                }));
    }
}
