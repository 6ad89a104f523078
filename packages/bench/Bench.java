import io.github.moldaubroker.Moldau;
import java.io.Writer;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;

/**
 * Measures what a test waits for with one kind of broker, and prints lines "KIND MEASURE
 * MILLISECONDS". Each round needs a new JVM, because the first test also loads the classes.
 *
 * <p>Arguments: moldau, process or embedded; and the folder with Apache Kafka's jars.
 */
public class Bench {
  static final String TOPIC = "orders";
  static final String GROUP = "kitchen";
  static final int RESETS = 10;

  /** A running broker that has the topic. */
  interface Broker extends AutoCloseable {
    String address();

    /** Removes the records and the group. */
    void reset() throws Exception;
  }

  public static void main(String[] args) throws Exception {
    String kind = args[0];
    Callable<Broker> start =
        switch (kind) {
          case "moldau" -> Bench::startMoldau;
          case "process" -> () -> startProcess(args[1]);
          case "embedded" -> Bench::startEmbedded;
          default -> throw new IllegalArgumentException("unknown kind of broker: " + kind);
        };
    for (String turn : List.of("first", "next")) {
      long began = System.nanoTime();
      try (Broker broker = start.call()) {
        print(kind, turn + "-start", System.nanoTime() - began);
        print(kind, turn + "-record", writeAndRead(broker) - began);
        for (int i = 0; turn.equals("next") && i < RESETS; i++) {
          began = System.nanoTime();
          broker.reset();
          print(kind, "reset", System.nanoTime() - began);
          print(kind, "reset-record", writeAndRead(broker) - began);
        }
      }
    }
    System.exit(0); // The embedded broker leaves threads behind.
  }

  static void print(String kind, String measure, long nanos) {
    System.out.println(kind + " " + measure + " " + nanos / 1e6);
  }

  /** Returns the time at which the group has the record. Closing the clients does not count. */
  static long writeAndRead(Broker broker) throws Exception {
    Map<String, Object> config =
        Map.of(
            "bootstrap.servers", broker.address(),
            "group.id", GROUP,
            "auto.offset.reset", "earliest",
            "fetch.max.wait.ms", 10); // Closing a consumer waits for its last fetch.
    String value = Uuid.randomUuid().toString();
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        var consumer =
            new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      long offset = producer.send(new ProducerRecord<>(TOPIC, value)).get().offset();
      consumer.subscribe(List.of(TOPIC));
      var records = consumer.poll(Duration.ofMinutes(2));
      long now = System.nanoTime();
      if (offset != 0 || records.count() != 1 || !records.iterator().next().value().equals(value)) {
        throw new IllegalStateException("the group did not read exactly the record of this test");
      }
      return now;
    }
  }

  static Broker startMoldau() {
    Moldau moldau = Moldau.builder().topics(TOPIC).start();
    return new Broker() {
      public String address() {
        return moldau.bootstrapServers();
      }

      public void reset() {
        moldau.reset();
      }

      public void close() {
        moldau.close();
      }
    };
  }

  /** Starts the class that the annotation EmbeddedKafka starts, without a Spring context. */
  static Broker startEmbedded() {
    var embedded = new EmbeddedKafkaKraftBroker(1, 1, TOPIC);
    embedded.afterPropertiesSet();
    return new Apache(embedded.getBrokersAsString(), embedded::destroy);
  }

  /** Formats a directory and starts a node on it, as the image apache/kafka does. */
  static Broker startProcess(String libs) throws Exception {
    Path dir = Files.createTempDirectory("kafka");
    String address, controller;
    try (var first = new ServerSocket(0);
        var second = new ServerSocket(0)) {
      address = "127.0.0.1:" + first.getLocalPort();
      controller = "127.0.0.1:" + second.getLocalPort();
    }
    String properties =
        """
        process.roles=broker,controller
        node.id=1
        listeners=PLAINTEXT://%1$s,CONTROLLER://%2$s
        controller.listener.names=CONTROLLER
        controller.quorum.voters=1@%2$s
        log.dirs=%3$s/data
        offsets.topic.replication.factor=1
        offsets.topic.num.partitions=1
        group.initial.rebalance.delay.ms=0
        """
            .formatted(address, controller, dir);
    String file = Files.writeString(dir.resolve("server.properties"), properties).toString();
    String id = "--cluster-id=" + Uuid.randomUuid();
    if (java(libs, "kafka.tools.StorageTool", "format", id, "-c", file).waitFor() != 0) {
      throw new IllegalStateException("Apache Kafka could not format " + dir);
    }
    Process server = java(libs, "kafka.Kafka", file);
    Runtime.getRuntime().addShutdownHook(new Thread(server::destroyForcibly));
    var log = server.inputReader();
    if (log.lines().noneMatch(line -> line.contains("Kafka Server started"))) {
      throw new IllegalStateException("Apache Kafka has ended during its start");
    }
    Executors.newSingleThreadExecutor().submit(() -> log.transferTo(Writer.nullWriter()));
    var broker = new Apache(address, () -> server.destroyForcibly().waitFor());
    broker.createTopic();
    return broker;
  }

  static Process java(String libs, String... arguments) throws Exception {
    var command = new ArrayList<>(List.of("java", "-Dlog4j2.level=INFO", "-cp", libs + "/*"));
    command.addAll(List.of(arguments));
    return new ProcessBuilder(command).redirectErrorStream(true).start();
  }

  /** Apache Kafka has no reset. The cheapest substitute deletes what the test has created. */
  static class Apache implements Broker {
    final String address;
    final AutoCloseable server;
    Admin admin;

    Apache(String address, AutoCloseable server) {
      this.address = address;
      this.server = server;
    }

    Admin admin() {
      return admin != null ? admin : (admin = Admin.create(Map.of("bootstrap.servers", address)));
    }

    void createTopic() throws Exception {
      admin().createTopics(List.of(new NewTopic(TOPIC, 1, (short) 1))).all().get();
    }

    public String address() {
      return address;
    }

    public void reset() throws Exception {
      admin().deleteConsumerGroups(List.of(GROUP)).all().get();
      admin().deleteTopics(List.of(TOPIC)).all().get();
      createTopic();
    }

    public void close() throws Exception {
      admin().close();
      server.close();
    }
  }
}
