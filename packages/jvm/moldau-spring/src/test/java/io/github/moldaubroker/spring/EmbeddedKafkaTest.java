package io.github.moldaubroker.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.moldaubroker.KafkaRecord;
import io.github.moldaubroker.Moldau;
import io.github.moldaubroker.MoldauException;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.NewTopic;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import org.springframework.kafka.test.condition.EmbeddedKafkaCondition;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

/** Spring's own annotation and classes run on Moldau. */
class EmbeddedKafkaTest {
  @Configuration
  static class Empty {}

  @Nested
  @SpringJUnitConfig(Empty.class)
  @EmbeddedKafka(count = 3, topics = "orders")
  class WithContext {
    @Autowired EmbeddedKafkaBroker broker;

    @Test
    void brokerIdsBeginAtZero() {
      broker.addTopics(new NewTopic("placed", Map.of(0, List.of(0, 1, 2))));
      Moldau kafka = EmbeddedBrokers.moldau(broker);
      kafka.produce("placed", KafkaRecord.of(null, "tea"));
      assertEquals(1, kafka.records("placed").size());
    }
  }

  @Nested
  @EmbeddedKafka(topics = "orders", brokerProperties = "auto.create.topics.enable=false")
  class WithoutContext {
    @Test
    void resetKeepsTheTopicsOfTheAnnotation() {
      Moldau kafka = EmbeddedBrokers.moldau(EmbeddedKafkaCondition.getBroker());
      kafka.produce("orders", KafkaRecord.of(null, "tea").withPartition(1));
      kafka.reset();
      assertEquals(List.of(), kafka.records("orders"));
    }
  }

  @Test
  void brokerPropertyTakesAnyValue() {
    var broker = new EmbeddedKafkaKraftBroker(1, 1, "orders");
    broker.brokerProperty("message.max.bytes", 500).afterPropertiesSet();
    try {
      KafkaRecord large = KafkaRecord.of(null, "x".repeat(600));
      assertThrows(
          MoldauException.class, () -> EmbeddedBrokers.moldau(broker).produce("orders", large));
    } finally {
      broker.destroy();
    }
  }
}
