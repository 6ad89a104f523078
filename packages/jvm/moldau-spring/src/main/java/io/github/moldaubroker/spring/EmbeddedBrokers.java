package io.github.moldaubroker.spring;

import io.github.moldaubroker.Moldau;
import io.github.moldaubroker.MoldauServer;
import io.github.moldaubroker.Topic;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import org.apache.kafka.common.test.KafkaClusterTestKit;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;

/** Connects Spring's embedded brokers with Moldau. */
public final class EmbeddedBrokers {
  private EmbeddedBrokers() {}

  /**
   * Returns the cluster behind a running broker of {@code EmbeddedKafka} or {@link EmbeddedMoldau},
   * for waits, faults and the rest of the test API. The broker's topics return after a reset.
   */
  public static Moldau moldau(EmbeddedKafkaBroker broker) {
    Moldau cluster =
        running(broker)
            .orElseThrow(() -> new IllegalStateException(EmbeddedKafkaBroker.BROKER_NEEDED));
    if (broker instanceof EmbeddedKafkaKraftBroker) {
      cluster.keepAcrossResets(topicsOf(broker));
    }
    return cluster;
  }

  /** Returns the cluster of a bean, if the bean is an embedded broker that runs. */
  static Optional<Moldau> running(Object bean) {
    return switch (bean) {
      case EmbeddedMoldauBroker own -> own.running();
      case EmbeddedKafkaKraftBroker spring ->
          Optional.ofNullable(spring.getCluster()).map(KafkaClusterTestKit::moldau);
      case null, default -> Optional.empty();
    };
  }

  /** Starts a cluster in a process of its own. Its settings may name files and addresses. */
  public static Moldau start(int nodes, Map<String, String> settings) {
    try {
      return startServer(nodes, settings).mainCluster();
    } catch (IOException e) {
      throw new UncheckedIOException("cannot write the broker properties to a temporary file", e);
    }
  }

  /** Returns the topics of a broker as Spring creates them: with a replica on each node. */
  static List<Topic> topicsOf(EmbeddedKafkaBroker broker) {
    int nodes = broker.getBrokersAsString().split(",").length;
    return broker.getTopics().stream()
        .map(name -> Topic.named(name).partitions(broker.getPartitionsPerTopic()).replicas(nodes))
        .toList();
  }

  /** Passes the settings in a private file, because other accounts can read a command line. */
  private static MoldauServer startServer(int nodes, Map<String, String> settings)
      throws IOException {
    var properties = new Properties();
    properties.putAll(settings);
    Path file = Files.createTempFile("moldau", ".properties");
    try {
      try (var out = Files.newOutputStream(file)) {
        properties.store(out, null);
      }
      var flags = new ArrayList<>(List.of("--test-nodes=" + nodes, "--config=" + file));
      // MoldauServer sets these two addresses by flags, which override the file.
      for (String name : List.of("listeners", "moldau.admin.listener")) {
        if (properties.containsKey(name)) {
          flags.add("--set=" + name + "=" + properties.get(name));
        }
      }
      return MoldauServer.start(flags.toArray(String[]::new));
    } finally {
      Files.delete(file);
    }
  }
}
