package io.github.moldaubroker;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.Locale;

/** Finds the binary, and unpacks it from the platform's jar at its first use. */
final class Binary {
  private Binary() {}

  static synchronized String find() {
    String named = environment("MOLDAU_BINARY", "");
    if (!named.isEmpty()) {
      return named;
    }
    // Not the temporary directory, where another user could put a program under our name.
    String home = System.getProperty("user.home");
    Path cache = Path.of(environment("XDG_CACHE_HOME", home + "/.cache"), "moldau");
    try {
      return unpack(platform(System.getProperty("os.name"), System.getProperty("os.arch")), cache)
          .toString();
    } catch (IOException e) {
      throw MoldauException.unavailable(
          "cannot unpack the binary into %s: %s; set XDG_CACHE_HOME or MOLDAU_BINARY"
              .formatted(cache, e),
          e);
    }
  }

  /** Translates Java's names of a system and a processor into Go's, which the jars have. */
  static String platform(String osName, String osArch) {
    String os = osName.toLowerCase(Locale.ROOT).split(" ")[0].replace("mac", "darwin");
    return os + "-" + osArch.replace("x86_64", "amd64").replace("aarch64", "arm64");
  }

  private static Path unpack(String platform, Path cache) throws IOException {
    String name = platform.startsWith("windows") ? "moldau.exe" : "moldau";
    Path binary;
    try (InputStream checksum = open(platform, "sha256")) {
      binary = cache.resolve(new String(checksum.readNBytes(16), US_ASCII)).resolve(name);
    }
    if (Files.isExecutable(binary)) {
      return binary;
    }
    // Other JVMs may do the same now, so the file must appear complete or not at all.
    Path partial = Files.createTempFile(Files.createDirectories(binary.getParent()), name, null);
    try (InputStream content = open(platform, name)) {
      Files.copy(content, partial, StandardCopyOption.REPLACE_EXISTING);
      partial.toFile().setExecutable(true);
      Files.move(partial, binary, StandardCopyOption.ATOMIC_MOVE);
    } catch (IOException e) {
      if (!Files.isExecutable(binary)) { // Windows does not replace a program that runs.
        throw e;
      }
    } finally {
      Files.deleteIfExists(partial);
    }
    return binary;
  }

  private static InputStream open(String platform, String name) {
    InputStream resource = Binary.class.getResourceAsStream("/moldau-" + platform + "/" + name);
    if (resource == null) {
      throw MoldauException.unavailable(
          "the jar moldau-%s is not on the class path; add it, or set MOLDAU_BINARY"
              .formatted(platform),
          null);
    }
    return resource;
  }

  private static String environment(String name, String fallback) {
    String value = System.getenv(name);
    return value == null || value.isEmpty() ? fallback : value;
  }
}
