package io.github.moldaubroker.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.moldaubroker.KafkaRecord;
import io.github.moldaubroker.Moldau;
import io.github.moldaubroker.MoldauException;
import java.io.IOException;
import java.net.ServerSocket;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.errors.TopicExistsException;
import org.junit.jupiter.api.Assertions;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.context.TestPropertySource;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

class EmbeddedMoldauTest {
  @Configuration
  static class Empty {}

  @Nested
  @SpringJUnitConfig(Empty.class)
  @TestPropertySource(properties = {"topic=orders", "limit=500"})
  @EmbeddedMoldau(
      value = 3,
      topics = "${topic}",
      brokerProperties = "num.partitions=5",
      brokerPropertiesLocation = "classpath:broker.properties")
  class WithContext {
    @Autowired EmbeddedKafkaBroker embeddedKafka;
    @Autowired Moldau kafka;

    @Test
    void propertiesHaveTheAddresses(
        @Value("${spring.kafka.bootstrap-servers}") String boot,
        @Value("${spring.embedded.kafka.brokers}") String embedded) {
      assertEquals(3, boot.split(",").length);
      assertEquals(List.of(boot, boot), List.of(embedded, embeddedKafka.getBrokersAsString()));
    }

    @Test
    void attributesConfigureTheBroker() {
      kafka.createTopic("other");
      assertEquals(2, partitions(kafka, "orders"));
      assertEquals(5, partitions(kafka, "other"));
      assertThrows(
          MoldauException.class,
          () -> kafka.produce("other", KafkaRecord.of(null, "x".repeat(600))));
    }
  }

  @Nested
  @EmbeddedMoldau(topics = "orders", partitions = 1)
  class WithoutContext {
    @Test
    void consumerStartsAtTheChosenEnd(EmbeddedKafkaBroker broker, Moldau kafka) {
      kafka.produce("orders", KafkaRecord.of(null, "old"));
      try (var all = consumer("all", broker);
          var latest = consumer("latest", broker)) {
        broker.consumeFromAnEmbeddedTopic(all, "orders");
        assertEquals("old", KafkaTestUtils.getSingleRecord(all, "orders").value());
        broker.consumeFromAnEmbeddedTopic(latest, true, "orders");
        kafka.produce("orders", KafkaRecord.of(null, "new"));
        assertEquals("new", KafkaTestUtils.getSingleRecord(latest, "orders").value());
      }
    }

    @Test
    void addedTopicsHaveResults(EmbeddedKafkaBroker broker) {
      Map<String, Exception> results = broker.addTopicsWithResults("orders", "menu");
      assertInstanceOf(TopicExistsException.class, results.get("orders").getCause());
      Assertions.assertNull(results.get("menu"));
      assertEquals(Set.of("orders", "menu"), broker.getTopics());
      assertThrows(IllegalArgumentException.class, () -> broker.addTopics("orders"));
    }

    @Test
    void resetKeepsTheTopicsOfTheAnnotation(Moldau kafka) {
      kafka.reset();
      assertEquals(1, partitions(kafka, "orders"));
    }
  }

  @Test
  void listenersCanBeSetAsInManyTutorials() throws IOException {
    int port;
    try (var free = new ServerSocket(0)) {
      port = free.getLocalPort();
    }
    var broker =
        new EmbeddedMoldauBroker(1, 1)
            .brokerProperties(
                Map.of(
                    "listeners",
                    "PLAINTEXT://localhost:" + port,
                    "port",
                    "" + port,
                    "log.dir",
                    "target/unused"));
    broker.afterPropertiesSet();
    try {
      assertEquals("localhost:" + port, broker.getBrokersAsString());
    } finally {
      broker.destroy();
    }
  }

  @Test
  void anAddedTopicCanBeAddedAgainAfterAReset() {
    var broker = new EmbeddedMoldauBroker(1, 4);
    broker.afterPropertiesSet();
    try {
      broker.addTopics("menu");
      broker.moldau().reset();
      broker.addTopics("menu");
      assertEquals(4, partitions(broker.moldau(), "menu"));
    } finally {
      broker.destroy();
    }
  }

  @Test
  void settingsAreNoArguments() {
    var broker =
        new EmbeddedMoldauBroker(1, 1).brokerProperties(Map.of("ssl.key.password", "made-up"));
    broker.afterPropertiesSet();
    try {
      List<String> commands =
          ProcessHandle.current().children().map(p -> p.info().commandLine().orElse("")).toList();
      assertEquals(List.of(), commands.stream().filter(c -> c.contains("made-up")).toList());
    } finally {
      broker.destroy();
    }
  }

  @Test
  void topologyTestDriverStaysOnTheClassPath() {
    assertNotNull(getClass().getResource("/org/apache/kafka/streams/TopologyTestDriver.class"));
  }

  private static KafkaConsumer<Integer, String> consumer(String group, EmbeddedKafkaBroker broker) {
    return new KafkaConsumer<>(KafkaTestUtils.consumerProps(broker, group, false));
  }

  private static int partitions(Moldau kafka, String topic) {
    return ((List<?>) kafka.call("GET", "/topics/" + topic, null).get("partitions")).size();
  }
}
