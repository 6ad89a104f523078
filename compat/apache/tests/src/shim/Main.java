package shim;

import org.apache.kafka.server.common.MetadataVersion;
import org.junit.platform.engine.*;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.*;
import org.junit.platform.launcher.core.*;

import java.io.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;

/**
 * Main OUT runs the lines "THREADS CLASS [METHOD...] [SETTING=VALUE...]" of the file OUT/list, and
 * writes OUT/results.tsv. Several processes may share the work.
 */
public class Main {
    /** The further settings of the nodes, from the line that runs. */
    static volatile List<String> settings = List.of();

    public static void main(String[] args) throws Exception {
        // The tests default to the newest metadata version, which is not released. The script run
        // changes @ClusterTest alike.
        MetadataVersion.VERSIONS[MetadataVersion.VERSIONS.length - 1] =
                MetadataVersion.latestProduction();
        Runtime.getRuntime()
                .addShutdownHook(new Thread(() -> Node.LIVE.forEach(Process::destroyForcibly)));
        Recorder recorder = new Recorder(Path.of(args[0]));
        int number = 0;
        for (String line : Files.readAllLines(Path.of(args[0], "list"))) {
            if (!new File(args[0], "tmp/taken-" + ++number).createNewFile()) continue;
            List<String> words = new ArrayList<>(List.of(line.trim().split("\\s+")));
            settings = words.stream().filter(word -> word.contains("=")).toList();
            words.removeAll(settings);
            try {
                runClass(words.get(0), words.get(1), words.subList(2, words.size()), recorder);
            } catch (RuntimeException | LinkageError e) {
                recorder.record("ERROR", words.get(1), "-", 0, e + " " + e.getCause(), "");
            }
        }
        System.exit(0); // The tests leave threads behind.
    }

    private static FilterResult select(TestDescriptor test, List<String> methods) {
        if (!(test.getSource().orElse(null) instanceof MethodSource m))
            return FilterResult.includedIf(true);
        boolean all = methods.stream().allMatch(word -> word.startsWith("-"));
        return FilterResult.includedIf(
                all
                        ? !methods.contains("-" + m.getMethodName())
                        : methods.contains(m.getMethodName()));
    }

    private static void runClass(
            String threads, String name, List<String> methods, Recorder recorder) {
        LauncherFactory.create()
                .execute(
                        LauncherDiscoveryRequestBuilder.request()
                                .selectors(DiscoverySelectors.selectClass(name))
                                .filters((PostDiscoveryFilter) d -> select(d, methods))
                                .configurationParameter(
                                        "junit.jupiter.extensions.autodetection.enabled", "true")
                                .configurationParameter(
                                        "junit.jupiter.params.displayname.default",
                                        "{displayName}.{argumentsWithNames}")
                                .configurationParameter(
                                        "junit.jupiter.execution.timeout.default", "420s")
                                .configurationParameter(
                                        "junit.jupiter.execution.parallel.enabled",
                                        "" + !threads.equals("1"))
                                .configurationParameter(
                                        "junit.jupiter.execution.parallel.mode.default",
                                        "concurrent")
                                .configurationParameter(
                                        "junit.jupiter.execution.parallel.config.strategy", "fixed")
                                .configurationParameter(
                                        "junit.jupiter.execution.parallel.config.fixed.parallelism",
                                        threads)
                                .configurationParameter(
                                        "junit.jupiter.execution.parallel.config.fixed.max-pool-size",
                                        threads)
                                .build(),
                        recorder);
    }
}
