package io.github.moldaubroker;

import com.grack.nanojson.JsonObject;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;

/**
 * A running Kafka cluster with its data in memory.
 *
 * <pre>{@code
 * try (Moldau kafka = Moldau.start()) {
 *   properties.put("bootstrap.servers", kafka.bootstrapServers());
 * }
 * }</pre>
 *
 * <p>Each method is one call of the test API, is thread-safe, and throws {@link MoldauException} if
 * it fails. Waits give up after 30 seconds, or after the given timeout of at most five minutes.
 */
public final class Moldau implements AutoCloseable {
  private static final Duration TIMEOUT = Duration.ofSeconds(30);

  private final MoldauServer server;
  private final JsonObject state;
  private final Runnable stop;
  private final AtomicBoolean closed = new AtomicBoolean();
  private final AtomicBoolean hasFaults = new AtomicBoolean();
  private final AtomicReference<Map<String, ?>> resetOptions = new AtomicReference<>();

  Moldau(MoldauServer server, JsonObject state, Runnable stop) {
    this.server = server;
    this.state = state;
    this.stop = stop;
  }

  /** Starts one broker in a process of its own. */
  public static Moldau start() {
    return builder().start();
  }

  /** Returns a builder for a cluster with options. */
  public static Builder builder() {
    return new Builder();
  }

  /** Returns the value for a client's {@code bootstrap.servers}. */
  public String bootstrapServers() {
    return state.getString("bootstrapServers");
  }

  /** Returns the URL of the schema registry; see {@link Builder#registry()}. */
  public Optional<String> registryUrl() {
    return Optional.ofNullable(state.getArray("registryUrls")).map(urls -> urls.getString(0));
  }

  /** Returns the PEM certificate that clients must trust; see {@link Builder#tls()}. */
  public Optional<String> caCertificate() {
    return Optional.ofNullable(state.getString("caCertificate"));
  }

  /** Creates a topic with the broker's defaults, which clients can use at once. */
  public void createTopic(String name) {
    createTopic(Topic.named(name));
  }

  /** Creates a topic that clients can use at once. */
  public void createTopic(Topic topic) {
    post("/topics", topic.fields);
  }

  /** Writes records to an existing topic. */
  public void produce(String topic, KafkaRecord... records) {
    post(
        "/topics/" + topic + "/records",
        Map.of("encoding", "base64", "records", KafkaRecord.toJson(records)));
  }

  /** Returns the records of a topic, including those of open and aborted transactions. */
  public List<KafkaRecord> records(String topic) {
    return read(topic, "isolation=read_uncommitted");
  }

  /** Returns the records that a {@code read_committed} consumer gets. */
  public List<KafkaRecord> committedRecords(String topic) {
    return read(topic, "isolation=read_committed");
  }

  /** Like {@link #records}, but each key and value that has a schema ID is returned as JSON. */
  public List<KafkaRecord> decodedRecords(String topic) {
    return read(topic, "decode=true");
  }

  /** Waits until a topic has at least {@code count} records, and returns all of them. */
  public List<KafkaRecord> waitForRecords(String topic, int count) {
    return waitForRecords(topic, count, TIMEOUT);
  }

  public List<KafkaRecord> waitForRecords(String topic, int count, Duration timeout) {
    return KafkaRecord.fromJson(
        await("records", timeout, Map.of("topic", topic, "count", count, "encoding", "base64")));
  }

  /** Waits until a group has finished its rebalance and has this number of members. */
  public void waitForStableGroup(String group, int members) {
    waitForStableGroup(group, members, TIMEOUT);
  }

  public void waitForStableGroup(String group, int members, Duration timeout) {
    await("group-stable", timeout, Map.of("group", group, "members", members));
  }

  /** Waits until a group has committed all records of a topic. */
  public void waitForGroupAtEnd(String group, String topic) {
    waitForGroupAtEnd(group, topic, TIMEOUT);
  }

  public void waitForGroupAtEnd(String group, String topic, Duration timeout) {
    await("group-end", timeout, Map.of("group", group, "topic", topic));
  }

  /** Disturbs requests of clients. */
  public FaultHandle addFault(Fault fault) {
    var handle = new FaultHandle(this, post("/faults", fault.fields).getInt("id"));
    hasFaults.set(true);
    return handle;
  }

  /** Fails if a fault that was added since the last call has never fired, unless it is optional. */
  public void verifyFaults() {
    if (hasFaults.getAndSet(false)) {
      post("/faults/verify", null);
    }
  }

  /** Removes all faults. */
  public void clearFaults() {
    send("DELETE", "/faults", null);
  }

  /** Removes the member with this {@code client.id} from a group. It then joins again. */
  public void evict(String group, String member) {
    post("/evict", Map.of("group", group, "member", member));
  }

  /** Makes all members of a group join again. */
  public void rebalance(String group) {
    post("/rebalance", Map.of("group", group));
  }

  /** Simulates a power failure. Nodes count from 1. Default: all. */
  public void crash(int... nodes) {
    post("/crash", Map.of("nodes", nodes));
  }

  /** Starts nodes again with their data and addresses. Default: all. */
  public void restart(int... nodes) {
    post("/restart", Map.of("nodes", nodes));
  }

  /** Skips time, so that group members, transactions, offsets and records expire. */
  public void advance(Duration time) {
    post("/advance", Map.of("ms", time.toMillis()));
  }

  /** Like {@link #advance}, but no time passes for groups, so they keep their members. */
  public void advanceKeepingGroups(Duration time) {
    post("/advance", Map.of("ms", time.toMillis(), "keepGroups", true));
  }

  /** Makes the records that a topic has now look older to consumers, so that a retry is due. */
  public void age(String topic, Duration time) {
    post("/topics/" + topic + "/age", Map.of("ms", time.toMillis()));
  }

  /** Returns to the state after startup. The addresses stay the same. */
  public void reset() {
    post("/reset", resetOptions.get());
  }

  /** Makes {@link #reset} create these topics, in place of those that existed at startup. */
  public void keepAcrossResets(List<Topic> topics) {
    resetOptions.set(Map.of("topics", topics.stream().map(topic -> topic.fields).toList()));
  }

  /** Returns the answered requests since the last reset, and the causes of rebalances. */
  public List<Event> events() {
    return send("GET", "/events", null).getArray("events").stream()
        .map(json -> Event.fromJson((JsonObject) json))
        .toList();
  }

  /**
   * Describes the {@link #events} for a person, with hints at likely mistakes, or returns the
   * reason why the process does not respond. A failed test prints this.
   */
  public String story() {
    try {
      return send("GET", "/story", null).getString("text");
    } catch (MoldauException e) {
      return e.getMessage();
    }
  }

  /**
   * Returns the last lines of the cluster's log, or the reason why the process does not respond.
   */
  public String log() {
    try {
      return send("GET", "/log", null).getArray("lines").stream()
          .map(String::valueOf)
          .collect(Collectors.joining("\n"));
    } catch (MoldauException e) {
      return e.getMessage();
    }
  }

  /**
   * Calls any operation of the test API for this cluster, such as {@code call("POST", "/pause",
   * Map.of("nodes", List.of(2)))}. The body may be null. JSON objects are maps, and arrays are
   * lists.
   */
  public Map<String, Object> call(String method, String path, Map<String, ?> body) {
    return send(method, path, body);
  }

  /** Calls {@link #verifyFaults}, and stops the cluster. A second call does nothing. */
  @Override
  public void close() {
    if (!closed.getAndSet(true)) {
      try {
        verifyFaults();
      } finally {
        stop.run();
      }
    }
  }

  private List<KafkaRecord> read(String topic, String query) {
    return KafkaRecord.fromJson(
        send("GET", "/topics/" + topic + "/records?encoding=base64&" + query, null));
  }

  private JsonObject await(String condition, Duration timeout, Map<String, Object> fields) {
    return post("/wait/" + condition, Fields.with(fields, "timeoutMs", timeout.toMillis()));
  }

  private JsonObject post(String path, Map<String, ?> body) {
    return send("POST", path, body);
  }

  private JsonObject send(String method, String path, Map<String, ?> body) {
    String separator = path.contains("?") ? "&" : "?";
    return server.call(method, path + separator + "cluster=" + state.getString("name"), body);
  }

  /** The options of a cluster. One builder can start any number of clusters. */
  public static final class Builder {
    private static final AtomicInteger CLUSTERS = new AtomicInteger();

    private final List<Object> topics = new ArrayList<>();
    private final Map<String, String> settings = new HashMap<>();
    private final Map<String, Object> options =
        new HashMap<>(Map.of("topics", topics, "settings", settings));

    private Builder() {}

    /** Sets the number of brokers, 1 to 9. Default: 1. */
    public Builder nodes(int count) {
      return set("nodes", count);
    }

    /** Adds topics that exist after startup and after each reset. */
    public Builder topics(String... names) {
      return topics(Arrays.stream(names).map(Topic::named).toArray(Topic[]::new));
    }

    /** Adds topics that exist, with their records, after startup and after each reset. */
    public Builder topics(Topic... added) {
      Arrays.stream(added).forEach(topic -> topics.add(topic.fields));
      return this;
    }

    /**
     * Adds a broker setting with Kafka's name. Settings that name a file or an address are
     * rejected.
     */
    public Builder setting(String name, String value) {
      settings.put(name, value);
      return this;
    }

    /** Sets passwords by user name. Clients must then authenticate with SASL PLAIN or SCRAM. */
    public Builder users(Map<String, String> passwords) {
      return set("users", Map.copyOf(passwords));
    }

    /** Turns ACLs on. These users may do everything. */
    public Builder superUsers(String... names) {
      return set("superUsers", List.of(names));
    }

    /** Makes clients use TLS. They must trust {@link Moldau#caCertificate()}. */
    public Builder tls() {
      return set("tls", true);
    }

    /** Serves a schema registry at {@link Moldau#registryUrl()}. */
    public Builder registry() {
      return set("registry", true);
    }

    /** Starts the cluster in a process of its own. */
    public Moldau start() {
      MoldauServer server = MoldauServer.start();
      try {
        return new Moldau(server, create(server), server::close);
      } catch (RuntimeException e) {
        server.close();
        throw e;
      }
    }

    /** Starts the cluster in a running process, which outlives it. */
    public Moldau start(MoldauServer server) {
      JsonObject state = create(server);
      return new Moldau(
          server, state, () -> server.call("DELETE", "/clusters/" + state.getString("name"), null));
    }

    private JsonObject create(MoldauServer server) {
      return server.call(
          "POST", "/clusters", Fields.with(options, "name", "test-" + CLUSTERS.incrementAndGet()));
    }

    private Builder set(String name, Object value) {
      options.put(name, value);
      return this;
    }
  }
}
