package io.github.moldaubroker;

import java.time.Duration;
import java.util.Map;

/** A fault that {@link Moldau#addFault} has added. */
public final class FaultHandle {
  private final Moldau kafka;
  private final int id;

  FaultHandle(Moldau kafka, int id) {
    this.kafka = kafka;
    this.id = id;
  }

  /** Returns how many requests the fault has disturbed. */
  public int count() {
    return ((Number) kafka.call("GET", "/faults/" + id, null).get("count")).intValue();
  }

  /** Waits until the fault has disturbed at least this many requests. */
  public void await(int count) {
    kafka.call("POST", "/wait/fault", Map.of("id", id, "count", count));
  }

  public void await(int count, Duration timeout) {
    kafka.call(
        "POST", "/wait/fault", Map.of("id", id, "count", count, "timeoutMs", timeout.toMillis()));
  }

  /** Lets requests pass again. */
  public void remove() {
    kafka.call("DELETE", "/faults/" + id, null);
  }
}
