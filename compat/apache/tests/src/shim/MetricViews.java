package shim;

import com.yammer.metrics.core.*;

import org.apache.kafka.common.metrics.Measurable;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

import java.io.*;
import java.net.URL;
import java.util.*;

/** Gives Kafka's two registries of metrics the values that the nodes serve over HTTP. */
public class MetricViews {
    private static final String SOCKET = "kafka_server_socketservermetrics_";
    private final Node node;

    MetricViews(Node node) {
        this.node = node;
    }

    /** Returns the metrics of this node's listeners. */
    public Metrics listeners() {
        Metrics metrics = new Metrics();
        for (String name :
                List.of(
                        "failed-authentication-total",
                        "failed-reauthentication-total",
                        "expired-connections-killed-count"))
            metrics.addMetric(
                    metrics.metricName(name, "socket-server-metrics"),
                    (Measurable) (config, now) -> sum(SOCKET + name.replace('-', '_')));
        return metrics;
    }

    /** Fills the JVM's only registry. A value is the sum over the nodes of the test that asks. */
    @SuppressWarnings("unchecked")
    void register() throws ReflectiveOperationException {
        MetricsRegistry registry = KafkaYammerMetrics.defaultRegistry();
        registry.newGauge(
                new MetricName("kafka.network", "SocketServer", "ExpiredConnectionsKilledCount"),
                new Gauge<Double>() {
                    @Override
                    public Double value() {
                        return total(SOCKET + "expired_connections_killed_count");
                    }
                });
        String unclean = "kafka_controller_controllerstats_uncleanleaderelectionspersec";
        Meter meter =
                node.run.fake(
                        Meter.class,
                        (method, args) ->
                                switch (method) {
                                    case "count" -> (long) total(unclean);
                                    case "stop", "processWith" -> null;
                                    default -> Fakes.UNKNOWN;
                                });
        // The registry has no public method that takes a meter.
        var all = MetricsRegistry.class.getDeclaredField("metrics");
        all.setAccessible(true);
        ((Map<MetricName, Metric>) all.get(registry))
                .put(
                        new MetricName(
                                "kafka.controller",
                                "ControllerStats",
                                "UncleanLeaderElectionsPerSec"),
                        meter);
    }

    private static double total(String name) {
        return TestRun.CURRENT.get().nodes.stream()
                .filter(n -> n.controller || n.broker && name.startsWith(SOCKET))
                .mapToDouble(n -> n.metrics.sum(name))
                .sum();
    }

    private double sum(String name) {
        try (var page =
                new URL("http://localhost:" + node.adminPort + "/metrics/confluent").openStream()) {
            return new String(page.readAllBytes())
                    .lines()
                    .filter(line -> line.startsWith(name + " ") || line.startsWith(name + "{"))
                    .mapToDouble(line -> Double.parseDouble(line.substring(line.lastIndexOf(' '))))
                    .reduce(Double::sum)
                    .orElseThrow(() -> new IOException("node " + node.id + " has no " + name));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
