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
 * Main OUT LIST runs the lines "THREADS CLASS [METHOD...]" of the file LIST, and writes
 * OUT/results.tsv.
 */
public class Main {
    public static void main(String[] args) throws Exception {
        // The tests default to the newest metadata version, which is not released. The script run
        // changes @ClusterTest alike.
        MetadataVersion.VERSIONS[MetadataVersion.VERSIONS.length - 1] =
                MetadataVersion.latestProduction();
        Runtime.getRuntime()
                .addShutdownHook(new Thread(() -> Node.LIVE.forEach(Process::destroyForcibly)));
        Recorder recorder = new Recorder(Path.of(args[0]));
        for (String line : Files.readAllLines(Path.of(args[1]))) {
            List<String> words = List.of(line.trim().split("\\s+"));
            try {
                runClass(words.get(0), words.get(1), words.subList(2, words.size()), recorder);
            } catch (RuntimeException | LinkageError e) {
                recorder.record("ERROR", words.get(1), "-", 0, e + " " + e.getCause(), "");
            }
        }
        System.exit(0); // The tests leave threads behind.
    }

    private static void runClass(
            String threads, String name, List<String> methods, Recorder recorder) {
        LauncherFactory.create()
                .execute(
                        LauncherDiscoveryRequestBuilder.request()
                                .selectors(DiscoverySelectors.selectClass(name))
                                .filters(
                                        (PostDiscoveryFilter)
                                                d ->
                                                        FilterResult.includedIf(
                                                                methods.isEmpty()
                                                                        || !(d.getSource()
                                                                                        .orElse(
                                                                                                null)
                                                                                instanceof
                                                                                MethodSource m)
                                                                        || methods.contains(
                                                                                m.getMethodName())))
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
