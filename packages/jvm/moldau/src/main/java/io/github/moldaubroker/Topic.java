package io.github.moldaubroker;

import java.util.Map;

/** A topic to create. It is immutable: each method returns a changed copy. */
public final class Topic {
  final Map<String, Object> fields;

  private Topic(Map<String, Object> fields) {
    this.fields = fields;
  }

  /** Returns an empty topic with the broker's defaults. */
  public static Topic named(String name) {
    return new Topic(Map.of("name", name, "encoding", "base64"));
  }

  /** Default: the setting {@code num.partitions}, which is 1. */
  public Topic partitions(int count) {
    return with("partitions", count);
  }

  /** Default: one on each node, but at most 3. */
  public Topic replicas(int count) {
    return with("replicas", count);
  }

  /** Sets topic configs with Kafka's names. */
  public Topic configs(Map<String, String> configs) {
    return with("configs", Map.copyOf(configs));
  }

  /** Sets the first records. */
  public Topic records(KafkaRecord... records) {
    return with("records", KafkaRecord.toJson(records));
  }

  private Topic with(String name, Object value) {
    return new Topic(Fields.with(fields, name, value));
  }
}
