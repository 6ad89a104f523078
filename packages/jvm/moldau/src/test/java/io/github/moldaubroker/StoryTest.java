package io.github.moldaubroker;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.moldaubroker.junit.MoldauExtension;
import java.io.IOException;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;
import java.util.HexFormat;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(MoldauExtension.class)
class StoryTest {
  /** Version 4 of Metadata, from the client "app" for the topic "order". */
  private static final String REQUEST =
      "00000019" + "0003000400000001" + "0003617070" + "00000001" + "00056f72646572" + "00";

  @Test
  void aFailedWaitNamesAMisspeltTopic(Moldau kafka) throws IOException {
    kafka.createTopic("orders");
    URI address = URI.create("//" + kafka.bootstrapServers());
    try (var socket = new Socket(address.getHost(), address.getPort())) {
      socket.getOutputStream().write(HexFormat.of().parseHex(REQUEST));
      assertEquals(0, socket.getInputStream().read());
    }
    String hint = "does not exist; there is \"orders\"";
    var timeout =
        assertThrows(MoldauException.class, () -> kafka.waitForRecords("orders", 1, Duration.ZERO));
    assertTrue(timeout.getMessage().contains(hint), timeout.getMessage());
    assertTrue(kafka.story().contains(hint), kafka.story());
    assertEquals(
        List.of("app order UNKNOWN_TOPIC_OR_PARTITION"),
        kafka.events().stream()
            .map(event -> event.clientId() + " " + event.topic() + " " + event.error())
            .toList());
  }
}
