package org.apache.kafka.common.test;

import java.nio.file.Path;

/**
 * The size of a cluster of {@link KafkaClusterTestKit}.
 *
 * @param count the number of nodes, each of which is a broker and a controller
 */
public record TestKitNodes(int count) {
  /** Takes what Spring says about the nodes. Only the number of brokers matters. */
  public static final class Builder {
    private int count = 1;

    public Builder setNumBrokerNodes(int brokers) {
      count = brokers;
      return this;
    }

    public Builder setNumControllerNodes(int ignored) {
      return this;
    }

    public Builder setCombined(boolean ignored) {
      return this;
    }

    public Builder setBaseDirectory(Path ignored) {
      return this;
    }

    public TestKitNodes build() {
      return new TestKitNodes(count);
    }
  }
}
