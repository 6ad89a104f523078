package io.github.moldaubroker.spring;

import io.github.moldaubroker.Moldau;
import io.github.moldaubroker.Topic;
import java.io.IOException;
import java.io.StringReader;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.function.UnaryOperator;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.TopicExistsException;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.util.Assert;

/**
 * Spring's {@link EmbeddedKafkaBroker} on a Moldau process. {@link EmbeddedMoldau} creates one. It
 * can also be declared as a bean, in place of {@code EmbeddedKafkaKraftBroker}.
 */
public final class EmbeddedMoldauBroker implements EmbeddedKafkaBroker {
  private static final Duration ASSIGNMENT_TIMEOUT = Duration.ofMinutes(1);
  private static final int MAX_FILE_BYTES = 4 << 20;

  private final int count;
  private final int partitions;
  private final Set<String> topics = ConcurrentHashMap.newKeySet();
  private final Map<String, String> settings = new HashMap<>();
  private int firstPort;
  private String brokerListProperty = "spring.kafka.bootstrap-servers";
  private int adminTimeoutSeconds = DEFAULT_ADMIN_TIMEOUT;
  private volatile Moldau moldau;

  /** Describes a cluster of {@code count} brokers. {@link #afterPropertiesSet()} starts it. */
  public EmbeddedMoldauBroker(int count, int partitions, String... topics) {
    this.count = count;
    this.partitions = partitions;
    this.topics.addAll(List.of(topics));
  }

  static EmbeddedMoldauBroker start(EmbeddedMoldau annotation, UnaryOperator<String> resolve) {
    String[] topics = Arrays.stream(annotation.topics()).map(resolve).toArray(String[]::new);
    var broker = new EmbeddedMoldauBroker(annotation.count(), annotation.partitions(), topics);
    var properties = new Properties();
    try {
      String location = resolve.apply(annotation.brokerPropertiesLocation());
      if (location.toLowerCase(Locale.ROOT).endsWith(".xml")) {
        properties.loadFromXML(new DefaultResourceLoader().getResource(location).getInputStream());
      } else if (!location.isBlank()) {
        properties.load(new StringReader(readText(location)));
      }
      properties.replaceAll((name, value) -> resolve.apply((String) value));
      for (String line : annotation.brokerProperties()) {
        properties.load(new StringReader(resolve.apply(line)));
      }
    } catch (IOException e) {
      throw new UncheckedIOException("cannot read the broker properties", e);
    }
    properties.forEach((name, value) -> broker.settings.put((String) name, (String) value));
    if (!annotation.bootstrapServersProperty().isBlank()) {
      broker.brokerListProperty(annotation.bootstrapServersProperty());
    }
    broker
        .kafkaPorts(annotation.ports())
        .adminTimeout(annotation.adminTimeout())
        .afterPropertiesSet();
    return broker;
  }

  /** Reads a resource as the broker reads a file: as UTF-8, unless a byte order mark decides. */
  static String readText(String location) throws IOException {
    byte[] bytes;
    try (var in = new DefaultResourceLoader().getResource(location).getInputStream()) {
      bytes = in.readNBytes(MAX_FILE_BYTES + 1);
    }
    if (bytes.length > MAX_FILE_BYTES) {
      throw new IOException(location + " is larger than 4 MiB; check that it is the right file");
    }
    char first = bytes.length < 2 ? 0 : ByteBuffer.wrap(bytes).getChar();
    boolean hasUtf16Mark = first == 0xFEFF || first == 0xFFFE;
    var decoder = (hasUtf16Mark ? StandardCharsets.UTF_16 : StandardCharsets.UTF_8).newDecoder();
    String advice =
        location + " is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8";
    try {
      String text = decoder.decode(ByteBuffer.wrap(bytes)).toString();
      if (text.indexOf(0) >= 0) {
        throw new IOException(advice);
      }
      return text.startsWith("\uFEFF") ? text.substring(1) : text;
    } catch (CharacterCodingException e) {
      throw new IOException(advice, e);
    }
  }

  /** Returns the running cluster, for waits, faults and the rest of the test API. */
  public Moldau moldau() {
    Assert.state(moldau != null, BROKER_NEEDED);
    return moldau;
  }

  Optional<Moldau> running() {
    return Optional.ofNullable(moldau);
  }

  @Override
  public synchronized void afterPropertiesSet() {
    if (moldau != null) {
      return;
    }
    var all = new HashMap<String, String>();
    all.put("num.partitions", String.valueOf(partitions));
    all.put("listeners", "PLAINTEXT://127.0.0.1:" + firstPort);
    all.putAll(settings);
    moldau = EmbeddedBrokers.start(count, all);
    try {
      List<Topic> created = EmbeddedBrokers.topicsOf(this);
      created.forEach(moldau::createTopic);
      moldau.keepAcrossResets(created);
    } catch (RuntimeException e) {
      destroy();
      throw e;
    }
    System.setProperty(brokerListProperty, getBrokersAsString());
    System.setProperty(SPRING_EMBEDDED_KAFKA_BROKERS, getBrokersAsString());
  }

  @Override
  public synchronized void destroy() {
    if (moldau != null) {
      moldau.close();
      moldau = null;
    }
  }

  @Override
  public EmbeddedMoldauBroker kafkaPorts(int... ports) {
    Assert.isTrue(
        IntStream.range(0, ports.length)
            .allMatch(i -> ports[i] == (ports[0] == 0 ? 0 : ports[0] + i)),
        () -> "the ports must be consecutive or all 0, not " + Arrays.toString(ports));
    firstPort = ports.length == 0 ? 0 : ports[0];
    return this;
  }

  @Override
  public EmbeddedMoldauBroker brokerProperties(Map<String, String> properties) {
    settings.putAll(properties);
    return this;
  }

  /** Adds one broker setting. */
  public EmbeddedMoldauBroker brokerProperty(String name, Object value) {
    settings.put(name, String.valueOf(value));
    return this;
  }

  @Override
  public EmbeddedMoldauBroker brokerListProperty(String name) {
    brokerListProperty = name;
    return this;
  }

  @Override
  public EmbeddedMoldauBroker adminTimeout(int seconds) {
    adminTimeoutSeconds = seconds;
    return this;
  }

  @Override
  public String getBrokersAsString() {
    return moldau().bootstrapServers();
  }

  @Override
  public Set<String> getTopics() {
    return new HashSet<>(topics);
  }

  @Override
  public int getPartitionsPerTopic() {
    return partitions;
  }

  @Override
  public void addTopics(String... names) {
    addTopics(newTopics(names));
  }

  @Override
  public void addTopics(NewTopic... added) {
    var names = new HashSet<String>();
    for (NewTopic topic : added) {
      Assert.isTrue(names.add(topic.name()), () -> "the topic is named twice: " + topic);
      Assert.isTrue(
          topic.replicationFactor() <= count, () -> "more replicas than brokers: " + topic);
    }
    for (Exception failure : addTopicsWithResults(added).values()) {
      // The cluster decides whether a topic exists, because a reset deletes added topics.
      if (failure != null && failure.getCause() instanceof TopicExistsException exists) {
        throw new IllegalArgumentException(exists.getMessage(), exists);
      }
      if (failure != null) {
        throw new KafkaException(failure);
      }
    }
  }

  @Override
  public Map<String, Exception> addTopicsWithResults(String... names) {
    return addTopicsWithResults(newTopics(names));
  }

  // This uses Kafka's client instead of the test API, because callers expect Kafka's exceptions.
  @Override
  public Map<String, Exception> addTopicsWithResults(NewTopic... added) {
    var results = new HashMap<String, Exception>();
    try (Admin admin = Admin.create(Map.of("bootstrap.servers", getBrokersAsString()))) {
      var options = new CreateTopicsOptions().timeoutMs(adminTimeoutSeconds * 1000);
      for (var creation : admin.createTopics(List.of(added), options).values().entrySet()) {
        try {
          creation.getValue().get();
          topics.add(creation.getKey());
          results.put(creation.getKey(), null);
        } catch (ExecutionException e) {
          results.put(creation.getKey(), e);
        }
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new KafkaException(e);
    }
    return results;
  }

  private NewTopic[] newTopics(String... names) {
    return Arrays.stream(names)
        .map(name -> new NewTopic(name, partitions, (short) count))
        .toArray(NewTopic[]::new);
  }

  @Override
  public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) {
    consumeFromAllEmbeddedTopics(consumer, false);
  }

  @Override
  public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
    consumeFromEmbeddedTopics(consumer, seekToEnd, topics.toArray(String[]::new));
  }

  @Override
  public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
    consumeFromEmbeddedTopics(consumer, false, topic);
  }

  @Override
  public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
    consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
  }

  @Override
  public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... names) {
    consumeFromEmbeddedTopics(consumer, false, names);
  }

  @Override
  public void consumeFromEmbeddedTopics(
      Consumer<?, ?> consumer, boolean seekToEnd, String... names) {
    List<String> wanted = List.of(names);
    Assert.state(
        topics.containsAll(wanted),
        () -> wanted + " are not all among the embedded topics " + topics);
    consumer.subscribe(wanted);
    Instant deadline = Instant.now().plus(ASSIGNMENT_TIMEOUT);
    while (consumer.assignment().isEmpty()) {
      Assert.state(
          Instant.now().isBefore(deadline), () -> "the consumer got no partition of " + wanted);
      consumer.poll(Duration.ofMillis(10));
    }
    if (seekToEnd) {
      consumer.seekToEnd(consumer.assignment());
      consumer
          .assignment()
          .forEach(consumer::position); // A seek is lazy, and would skip later records.
    } else {
      consumer.seekToBeginning(consumer.assignment());
    }
  }
}
