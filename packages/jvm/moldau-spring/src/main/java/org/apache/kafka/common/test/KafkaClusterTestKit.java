package org.apache.kafka.common.test;

import io.github.moldaubroker.Moldau;
import io.github.moldaubroker.spring.EmbeddedBrokers;
import io.github.moldaubroker.spring.FailureReports;
import java.util.HashMap;
import java.util.Map;

/**
 * Runs Moldau for Spring's unchanged {@code EmbeddedKafka}.
 *
 * <p>Spring has no extension point for its broker: it always starts the class of this name. This
 * library leaves out Kafka's server jars, which have that class, and supplies the methods that
 * Spring calls. Everything else of {@code spring-kafka-test} is Spring's own code.
 */
public final class KafkaClusterTestKit implements AutoCloseable {
  private final int nodes;
  private final Map<String, String> settings;
  private volatile Moldau moldau;

  private KafkaClusterTestKit(int nodes, Map<String, String> settings) {
    this.nodes = nodes;
    this.settings = settings;
  }

  /** Does nothing, because the data is in memory. */
  public void format() {}

  /** Starts the cluster, and returns when it is ready. */
  public void startup() {
    moldau = EmbeddedBrokers.start(nodes, settings);
    FailureReports.started(moldau);
  }

  /** Does nothing, because {@link #startup} has waited. */
  public void waitForReadyBrokers() {}

  public String bootstrapServers() {
    return moldau.bootstrapServers();
  }

  /** Returns the running cluster; see {@link EmbeddedBrokers#moldau}. */
  public Moldau moldau() {
    return moldau;
  }

  @Override
  public void close() {
    if (moldau != null) {
      FailureReports.stopping(moldau);
      moldau.close();
    }
  }

  /** Collects the broker settings. */
  public static final class Builder {
    private final int nodes;
    private final Map<String, String> settings = new HashMap<>();

    public Builder(TestKitNodes nodes) {
      this.nodes = nodes.count();
    }

    public Builder setConfigProp(String name, Object value) {
      settings.put(name, String.valueOf(value));
      return this;
    }

    /** Completes the settings as Kafka's kit does: ids begin at 0, and the listener is EXTERNAL. */
    public KafkaClusterTestKit build() {
      var all = new HashMap<>(settings);
      all.putIfAbsent("node.id", all.getOrDefault("broker.id", "0"));
      boolean isNamed = all.getOrDefault("listener.security.protocol.map", "").contains("EXTERNAL");
      all.putIfAbsent("listeners", (isNamed ? "EXTERNAL" : "PLAINTEXT") + "://localhost:0");
      if (isNamed) {
        all.putIfAbsent("inter.broker.listener.name", "EXTERNAL");
      }
      return new KafkaClusterTestKit(nodes, all);
    }
  }
}
