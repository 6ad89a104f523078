package io.github.moldaubroker;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.grack.nanojson.JsonObject;
import com.grack.nanojson.JsonParser;
import com.grack.nanojson.JsonParserException;
import com.grack.nanojson.JsonWriter;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/**
 * A Moldau process. It runs a main cluster, and up to 63 more: see {@link
 * Moldau.Builder#start(MoldauServer)}.
 *
 * <p>The process ends with {@link #close()}, or with the JVM, even if that is killed.
 */
public final class MoldauServer implements AutoCloseable {
  private static final List<String> FLAGS =
      List.of(
          "serve",
          "--test-api",
          "--ready-json",
          "--exit-with-stdin",
          "--set=listeners=PLAINTEXT://127.0.0.1:0",
          "--set=moldau.admin.listener=127.0.0.1:0");

  private final Process process;
  private final StringBuffer stderr = new StringBuffer();
  private final String apiUrl;

  private MoldauServer(Process process) {
    this.process = process;
    var ready = new CompletableFuture<String>();
    var reader = new Thread(() -> readStderr(ready), "moldau-stderr");
    reader.setDaemon(true);
    reader.start();
    apiUrl = ready.join();
    if (apiUrl == null) {
      close();
      throw MoldauException.unavailable("Moldau did not start: " + stderr.toString().strip(), null);
    }
  }

  /**
   * Starts a process, and returns when it is ready.
   *
   * @param flags further flags of {@code moldau serve}, which configure the main cluster
   * @throws MoldauException with the broker's reason, if it does not start
   */
  public static MoldauServer start(String... flags) {
    var command = new ArrayList<>(List.of(Binary.find()));
    command.addAll(FLAGS);
    command.addAll(List.of(flags));
    try {
      // Standard output has the log. The test API keeps its last lines.
      return new MoldauServer(
          new ProcessBuilder(command).redirectOutput(ProcessBuilder.Redirect.DISCARD).start());
    } catch (IOException e) {
      throw MoldauException.unavailable(e.getMessage(), e);
    }
  }

  /**
   * Returns the cluster that the flags have configured. Unlike the others, it can have settings
   * that name files and addresses. Closing it ends the process.
   */
  public Moldau mainCluster() {
    return new Moldau(this, call("GET", "/status", null), this::close);
  }

  /** Returns the base URL of the test API. */
  public String apiUrl() {
    return apiUrl;
  }

  /** Ends the process and all its clusters. */
  @Override
  public void close() {
    // The data is in memory, so a clean shutdown has nothing to save.
    process.destroyForcibly().onExit().join();
  }

  /**
   * Completes {@code ready} with the URL of the test API, or with null if the process ends first.
   */
  private void readStderr(CompletableFuture<String> ready) {
    try (BufferedReader lines = process.errorReader(UTF_8)) {
      for (String line; (line = lines.readLine()) != null; ) {
        if (line.startsWith("{") && !ready.isDone()) {
          ready.complete(JsonParser.object().from(line).getString("testApiUrl"));
        } else {
          stderr.append(line).append('\n');
        }
      }
    } catch (IOException | JsonParserException e) {
      stderr.append(e);
    } finally {
      ready.complete(null);
    }
  }

  JsonObject call(String method, String path, Map<String, ?> body) {
    try {
      // HttpClient would take longer to load than the broker takes to start.
      var http =
          (HttpURLConnection) URI.create(apiUrl + path).toURL().openConnection(Proxy.NO_PROXY);
      http.setRequestMethod(method);
      if (body != null && !body.isEmpty()) {
        http.setDoOutput(true);
        try (OutputStream out = http.getOutputStream()) {
          out.write(JsonWriter.string(body).getBytes(UTF_8));
        }
      }
      boolean ok = http.getResponseCode() == HttpURLConnection.HTTP_OK;
      try (InputStream in = ok ? http.getInputStream() : http.getErrorStream()) {
        JsonObject result = JsonParser.object().from(new String(in.readAllBytes(), UTF_8));
        if (!ok) {
          throw new MoldauException(result.getString("code"), result.getString("message"), null);
        }
        return result;
      }
    } catch (IOException | JsonParserException e) {
      throw MoldauException.unavailable(
          "%s %s failed: %s%n%s".formatted(method, path, e, stderr).strip(), e);
    }
  }
}
