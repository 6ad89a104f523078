package io.github.moldaubroker;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.moldaubroker.junit.MoldauExtension;
import java.io.IOException;
import java.net.ConnectException;
import java.net.Socket;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Assertions;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.function.Executable;

@ExtendWith(MoldauExtension.class)
class MoldauTest {
  @Nested
  class EachTest {
    Moldau prepared;

    @BeforeEach
    void prepare(Moldau kafka) {
      prepared = kafka;
      kafka.createTopic("orders"); // This fails if the topic exists.
    }

    @RepeatedTest(2)
    void getsANewBroker(Moldau kafka) {
      Assertions.assertSame(prepared, kafka);
    }
  }

  @Test
  void recordsKeepEveryField(Moldau kafka) {
    kafka.createTopic(
        Topic.named("orders")
            .partitions(2)
            .configs(Map.of("retention.ms", "-1"))
            .records(KafkaRecord.of("čaj", null)));
    byte[] binary = {-1};
    Instant time = Instant.ofEpochMilli(1L << 40);
    kafka.produce(
        "orders",
        KafkaRecord.ofBytes(null, binary)
            .withPartition(1)
            .withTimestamp(time)
            .withHeader("a", "1")
            .withHeader("a", "2"));

    List<KafkaRecord> records = kafka.waitForRecords("orders", 2);
    assertEquals("čaj", records.get(0).key());
    Assertions.assertNull(records.get(0).value());
    KafkaRecord last = records.get(1);
    assertArrayEquals(binary, last.valueBytes());
    assertEquals(
        List.of(1, 0L, time, "2"),
        List.of(last.partition(), last.offset(), last.timestamp(), last.header("a")));
  }

  @Test
  void resetRestoresTheFirstRecords() {
    try (Moldau kafka =
        Moldau.builder()
            .topics(Topic.named("orders").records(KafkaRecord.of(null, "tea")))
            .start()) {
      kafka.advance(Duration.ofDays(8));
      assertEquals(List.of(), kafka.records("orders"));
      kafka.reset();
      assertEquals("tea", kafka.committedRecords("orders").get(0).value());
    }
  }

  @Test
  void crashStopsOnlyTheGivenNode() {
    try (Moldau kafka = Moldau.builder().nodes(3).start()) {
      kafka.crash(2);
      assertEquals(
          List.of("serving", "down", "serving"), column(kafka, "/status", "nodes", "state"));
      kafka.restart(2);
      assertEquals(
          List.of("serving", "serving", "serving"), column(kafka, "/status", "nodes", "state"));
    }
  }

  @Test
  void brokerAcceptsEveryFault(Moldau kafka) {
    Duration time = Duration.ofSeconds(1);
    Fault error =
        Fault.error("NOT_ENOUGH_REPLICAS")
            .apis("Produce")
            .topic("a")
            .clientId("b")
            .node(1)
            .skip(1)
            .times(1);
    List.of(
            error,
            Fault.delay(time),
            Fault.throttle(time),
            Fault.drop(),
            Fault.loseResponse(),
            Fault.closeAfter())
        .forEach(kafka::addFault);
    assertEquals(
        List.of("error", "delay", "throttle", "drop", "lose-response", "close-after"),
        column(kafka, "/faults", "faults", "action"));
    FaultHandle optional = kafka.addFault(Fault.errorAfter("INVALID_RECORD").group("g").optional());
    kafka.clearFaults();
    assertEquals(List.of(), column(kafka, "/faults", "faults", "action"));
    assertEquals(0, optional.count());
    String unused = assertThrows(MoldauException.class, kafka::verifyFaults).getMessage();
    assertEquals(6, unused.lines().count(), unused);
  }

  @Test
  void securedClusterHasACertificateAndARegistry() {
    try (Moldau kafka =
        Moldau.builder()
            .tls()
            .users(Map.of("ann", "secret"))
            .superUsers("ann")
            .registry()
            .start()) {
      assertTrue(kafka.caCertificate().orElseThrow().contains("BEGIN CERTIFICATE"));
      assertTrue(kafka.registryUrl().orElseThrow().startsWith("https:"));
      assertTrue(kafka.log().contains("level=INFO"), kafka.log());
    }
  }

  @Test
  void failuresGiveTheBrokersReason(Moldau kafka) {
    assertFails(
        "timeout",
        "after 10ms",
        () -> kafka.waitForStableGroup("kitchen", 1, Duration.ofMillis(10)));
    assertFails(
        "rejected", "num.partitions", Moldau.builder().setting("num.partitions", "many")::start);
    assertFails("unavailable", "--no-such-flag", () -> MoldauServer.start("--no-such-flag"));
  }

  @Test
  void closeFreesThePort() throws IOException {
    try (MoldauServer server = MoldauServer.start()) {
      for (Moldau kafka : List.of(Moldau.start(), Moldau.builder().start(server))) {
        String[] address = kafka.bootstrapServers().split(":");
        int port = Integer.parseInt(address[1]);
        new Socket(address[0], port).close();
        kafka.close();
        assertThrows(ConnectException.class, () -> new Socket(address[0], port).close());
        kafka.close();
      }
    }
  }

  @Test
  void platformsHaveGosNames() {
    assertEquals("linux-arm64", Binary.platform("Linux", "aarch64"));
    assertEquals("darwin-amd64", Binary.platform("Mac OS X", "x86_64"));
    assertEquals("windows-amd64", Binary.platform("Windows Server 2022", "amd64"));
  }

  private static List<?> column(Moldau kafka, String path, String list, String field) {
    return ((List<?>) kafka.call("GET", path, null).get(list))
        .stream().map(row -> ((Map<?, ?>) row).get(field)).toList();
  }

  private static void assertFails(String code, String reason, Executable action) {
    MoldauException failure = assertThrows(MoldauException.class, action);
    assertEquals(code, failure.code());
    assertTrue(failure.getMessage().contains(reason), failure.getMessage());
  }
}
