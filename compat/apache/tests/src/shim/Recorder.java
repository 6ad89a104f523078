package shim;

import org.apache.kafka.common.utils.Utils;
import org.junit.platform.engine.*;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.*;
import org.junit.platform.launcher.core.*;

import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;

/**
 * Writes a line of results.tsv for each test, and keeps the logs of the tests that fail. judge.go
 * reads the lines.
 */
final class Recorder implements TestExecutionListener {
    private final Path out;
    private final Map<String, TestRun> runs = new ConcurrentHashMap<>();

    Recorder(Path out) {
        this.out = out;
    }

    synchronized void record(
            String status, String className, String method, long ms, String why, String logs) {
        why = why.replaceAll("\\s+", " ");
        String line =
                String.join(
                        "\t",
                        status,
                        className,
                        method,
                        "" + ms,
                        why.substring(0, Math.min(700, why.length())),
                        logs);
        try {
            Files.writeString(
                    out.resolve("results.tsv"),
                    line + "\n",
                    StandardOpenOption.CREATE,
                    StandardOpenOption.APPEND);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        System.err.println(status + " " + className + " " + method);
    }

    private static MethodSource source(TestIdentifier test) {
        return (MethodSource) test.getSource().orElseThrow();
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        if (!test.isTest()) return;
        try {
            TestRun run =
                    new TestRun(
                            Files.createTempDirectory(
                                    Files.createDirectories(out.resolve("logs")),
                                    source(test).getMethodName() + "-"));
            TestRun.CURRENT.set(run);
            runs.put(test.getUniqueId(), run);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        Throwable failure = result.getThrowable().orElse(null);
        if (!test.isTest()) {
            if (failure != null)
                record("ERROR", test.getUniqueId(), "-", 0, failure.toString(), "");
            return;
        }
        TestRun run = runs.remove(test.getUniqueId());
        String status = "PASS", why = "";
        try {
            for (Node node : run.nodes) {
                node.stop(true);
                Node.forget(node);
                Path log = run.dir.resolve("node-" + node.id + ".log");
                if (Files.exists(log)
                        && Files.readString(log, StandardCharsets.ISO_8859_1)
                                .contains("\npanic: ")) {
                    status = "PANIC";
                    why = "node " + node.id + " has panicked";
                }
            }
            if (failure != null && why.isEmpty()) {
                try (PrintWriter trace = new PrintWriter(run.dir.resolve("trace.txt").toFile())) {
                    failure.printStackTrace(trace);
                }
                Throwable root = rootCause(failure);
                boolean internals =
                        run.internals != null
                                || root instanceof AbstractMethodError
                                || root instanceof NoSuchMethodError;
                status =
                        result.getStatus() == TestExecutionResult.Status.ABORTED
                                ? "SKIP"
                                : internals ? "INTERNALS" : "FAIL";
                why =
                        (run.internals == null ? "" : run.internals + ": ")
                                + root
                                + " "
                                + String.join("; ", run.notes);
            }
            if (why.isEmpty()) Utils.delete(run.dir.toFile());
        } catch (IOException e) {
            status = "ERROR";
            why = e.toString();
        }
        record(
                status,
                source(test).getClassName(),
                source(test).getMethodName(),
                System.currentTimeMillis() - run.beganMs,
                why,
                why.isEmpty() ? "" : run.dir.toString());
    }

    private static Throwable rootCause(Throwable e) {
        return e.getCause() == null ? e : rootCause(e.getCause());
    }
}
