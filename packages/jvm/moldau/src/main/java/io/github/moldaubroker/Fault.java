package io.github.moldaubroker;

import java.time.Duration;
import java.util.List;
import java.util.Map;

/**
 * A disturbance of clients' requests, such as {@code Fault.drop().apis("Produce").times(1)}. A
 * request must match all conditions. A fault is immutable: each method returns a changed copy.
 */
public final class Fault {
  final Map<String, Object> fields;

  private Fault(Map<String, Object> fields) {
    this.fields = fields;
  }

  /** Responds with the error that has this name in Kafka, such as {@code NOT_ENOUGH_REPLICAS}. */
  public static Fault error(String name) {
    return action("error").with("error", name);
  }

  /** Responds with an HTTP status; see {@link #registry}. */
  public static Fault error(int status) {
    return action("error").with("errorCode", status);
  }

  /** Processes the request, and then responds with the error that has this name in Kafka. */
  public static Fault errorAfter(String name) {
    return action("error-after").with("error", name);
  }

  /** Processes the request, and then responds with an HTTP status; see {@link #registry}. */
  public static Fault errorAfter(int status) {
    return action("error-after").with("errorCode", status);
  }

  /** Processes the request later. */
  public static Fault delay(Duration time) {
    return action("delay").with("ms", time.toMillis());
  }

  /** Processes the request, and then throttles the client. */
  public static Fault throttle(Duration time) {
    return action("throttle").with("ms", time.toMillis());
  }

  /** Closes the connection without processing the request. */
  public static Fault drop() {
    return action("drop");
  }

  /** Processes the request, and closes the connection without a response. */
  public static Fault loseResponse() {
    return action("lose-response");
  }

  /** Responds, and then closes the connection. */
  public static Fault closeAfter() {
    return action("close-after");
  }

  /** Selects requests by their names in Kafka, such as {@code Produce}. */
  public Fault apis(String... names) {
    return with("apis", List.of(names));
  }

  /** Selects requests that name this topic. */
  public Fault topic(String name) {
    return with("topic", name);
  }

  /** Selects requests that name this partition. */
  public Fault partition(String topic, int partition) {
    return topic(topic).with("partition", partition);
  }

  /** Selects requests that name this group. */
  public Fault group(String id) {
    return with("group", id);
  }

  /** Selects the requests to the schema registry whose path begins with this prefix. */
  public Fault registry(String pathPrefix) {
    return with("registry", pathPrefix);
  }

  /** Selects requests with this {@code client.id}. */
  public Fault clientId(String id) {
    return with("clientId", id);
  }

  /** Selects requests to this node. Nodes count from 1. */
  public Fault node(int node) {
    return with("node", node);
  }

  /** Lets this many matching requests pass first. */
  public Fault skip(int count) {
    return with("skip", count);
  }

  /** Disturbs only this many requests. Default: no limit. */
  public Fault times(int count) {
    return with("times", count);
  }

  /** Lets the fault go unused. Otherwise {@link Moldau#close} fails if it never fired. */
  public Fault optional() {
    return with("optional", true);
  }

  private static Fault action(String name) {
    return new Fault(Map.of("action", name));
  }

  private Fault with(String name, Object value) {
    return new Fault(Fields.with(fields, name, value));
  }
}
