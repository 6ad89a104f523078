package io.github.moldaubroker.spring;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class ReadTextTest {
  @TempDir Path dir;

  private String read(String text, Charset charset) throws IOException {
    Path file = Files.writeString(dir.resolve("broker.properties"), text, charset);
    return EmbeddedMoldauBroker.readText(file.toUri().toString());
  }

  @Test
  void theByteOrderMarkDecides() throws IOException {
    assertEquals("a=\u00e9", read("a=\u00e9", UTF_8));
    for (Charset charset : List.of(UTF_8, StandardCharsets.UTF_16LE, StandardCharsets.UTF_16BE)) {
      assertEquals("a=\u00e9", read("\uFEFFa=\u00e9", charset));
    }
  }

  @Test
  void otherEncodingsAreRefused() {
    assertThrows(IOException.class, () -> read("a=\u00e9", ISO_8859_1));
    assertThrows(IOException.class, () -> read("a=b", StandardCharsets.UTF_16LE));
  }
}
