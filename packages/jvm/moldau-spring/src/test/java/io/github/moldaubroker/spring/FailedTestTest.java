package io.github.moldaubroker.spring;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import io.github.moldaubroker.Fault;
import io.github.moldaubroker.Moldau;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

/** Runs the static classes below as a user's tests, which fail on purpose, and reads the output. */
class FailedTestTest {
  private static final String HINT = "does not exist; there is \"orders\"";
  private static final String FAILURE = "on purpose";

  @TestFactory
  Stream<DynamicTest> aFailurePrintsTheStoryOnce() {
    return Stream.of(
            WithContext.class,
            DirtyContextFailsBeforeEach.class,
            OwnAnnotationResetsAfterEach.class,
            WithoutContext.class,
            FailsBeforeAll.class,
            StopsItsBroker.class)
        .map(
            test ->
                DynamicTest.dynamicTest(test.getSimpleName(), () -> expectStory(Map.of(), test)));
  }

  @Test
  void theGlobalBrokerStartsAndIsReported() {
    expectStory(
        Map.of(
            "spring.kafka.global.embedded.enabled", "true",
            "spring.kafka.embedded.topics", "orders"),
        UsesTheGlobalBroker.class);
  }

  @Test
  void anUnchangedStoryIsNotRepeated() {
    var broker = new EmbeddedKafkaKraftBroker(1, 1);
    broker.afterPropertiesSet();
    try {
      assertTrue(run(Map.of(), WithoutKafka.class).stderr().contains("Moldau's log"));
      assertEquals("", run(Map.of(), WithoutKafka.class).stderr());
    } finally {
      broker.destroy();
    }
  }

  @Test
  void aCachedContextIsNotReportedForOtherTests() {
    run(Map.of(), WithContext.class);
    assertEquals(new Outcome(List.of(FAILURE), ""), run(Map.of(), WithoutKafka.class));
  }

  @Test
  void aFaultThatNeverFiredFailsItsTest() {
    List<String> failures = run(Map.of(), LeavesAFaultUnused.class).failures();
    assertEquals(1, failures.size(), failures.toString());
    assertTrue(failures.getFirst().contains("never fired"), failures.getFirst());
  }

  private static void expectStory(Map<String, String> parameters, Class<?> test) {
    Outcome outcome = run(parameters, test);
    assertEquals(List.of(FAILURE), outcome.failures());
    assertEquals(
        1, outcome.stderr().lines().filter("Moldau's log:"::equals).count(), outcome.stderr());
    assertTrue(outcome.stderr().contains(HINT), outcome.stderr());
  }

  private record Outcome(List<String> failures, String stderr) {}

  private static Outcome run(Map<String, String> parameters, Class<?> test) {
    var request =
        LauncherDiscoveryRequestBuilder.request()
            .selectors(DiscoverySelectors.selectClass(test))
            .configurationParameters(parameters);
    var summary = new SummaryGeneratingListener();
    var output = new ByteArrayOutputStream();
    PrintStream stderr = System.err;
    System.setErr(new PrintStream(output, true, UTF_8));
    try {
      LauncherFactory.create().execute(request.build(), summary);
    } finally {
      System.setErr(stderr);
    }
    return new Outcome(
        summary.getSummary().getFailures().stream()
            .map(failure -> NestedExceptionUtils.getMostSpecificCause(failure.getException()))
            .map(cause -> String.valueOf(cause.getMessage()))
            .toList(),
        output.toString(UTF_8));
  }

  /** Asks for the topic "order" in place of "orders", and fails. */
  private static void misspell(String brokers) {
    Map<String, Object> config =
        Map.of("bootstrap.servers", brokers, "allow.auto.create.topics", false);
    try (var consumer =
        new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.partitionsFor("order");
    }
    fail(FAILURE);
  }

  @Configuration
  static class Empty {}

  @SpringJUnitConfig(Empty.class)
  @EmbeddedKafka(topics = "orders")
  static class WithContext {
    @Test
    void fails(@Autowired EmbeddedKafkaBroker broker) {
      misspell(broker.getBrokersAsString());
    }

    @Test
    void passes() {}

    @Test
    void isAborted() {
      Assumptions.abort();
    }
  }

  @SpringJUnitConfig(Empty.class)
  @EmbeddedKafka(topics = "orders", partitions = 3)
  @DirtiesContext(classMode = DirtiesContext.ClassMode.AFTER_EACH_TEST_METHOD)
  static class DirtyContextFailsBeforeEach {
    @BeforeEach
    void fails(@Autowired EmbeddedKafkaBroker broker) {
      misspell(broker.getBrokersAsString());
    }

    @Test
    void isNotReached() {}
  }

  @SpringJUnitConfig(Empty.class)
  @EmbeddedMoldau(topics = "orders")
  static class OwnAnnotationResetsAfterEach {
    @Autowired Moldau kafka;

    @Test
    void fails() {
      misspell(kafka.bootstrapServers());
    }

    @AfterEach
    void reset() {
      kafka.reset();
    }
  }

  @EmbeddedKafka(topics = "orders")
  static class WithoutContext {
    @Test
    void fails(EmbeddedKafkaBroker broker) {
      misspell(broker.getBrokersAsString());
    }

    @Test
    void passes() {}
  }

  @EmbeddedKafka(topics = "orders")
  static class FailsBeforeAll {
    @BeforeAll
    static void fails(EmbeddedKafkaBroker broker) {
      misspell(broker.getBrokersAsString());
    }

    @Test
    void isNotReached() {}
  }

  static class StopsItsBroker {
    @Test
    void fails() {
      var broker = new EmbeddedKafkaKraftBroker(1, 1, "orders");
      broker.afterPropertiesSet();
      try {
        misspell(broker.getBrokersAsString());
      } finally {
        broker.destroy();
      }
    }
  }

  static class UsesTheGlobalBroker {
    @Test
    void fails() {
      misspell(System.getProperty("spring.kafka.bootstrap-servers"));
    }
  }

  static class WithoutKafka {
    @Test
    void fails() {
      fail(FAILURE);
    }
  }

  @SpringJUnitConfig(Empty.class)
  @EmbeddedKafka(topics = "orders")
  static class LeavesAFaultUnused {
    @Test
    void passesByItself(@Autowired EmbeddedKafkaBroker broker) {
      EmbeddedBrokers.moldau(broker).addFault(Fault.drop().topic("unused"));
    }
  }
}
