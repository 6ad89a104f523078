package io.github.moldaubroker.spring;

import io.github.moldaubroker.Moldau;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Knows the clusters of {@code EmbeddedKafka} that belong to no application context, such as the
 * global broker. Any test can use them, so {@link PlatformListener} reports them for each failed
 * test. Tests do not call this class, and any thread may.
 */
public final class FailureReports {
  /** Holds each running cluster with its last printed report. */
  private static final Map<Moldau, String> RUNNING = new ConcurrentHashMap<>();

  /**
   * A test may stop its cluster in a finally block, before JUnit knows that the test has failed.
   */
  private static final ThreadLocal<String> LAST_STOPPED = new ThreadLocal<>();

  private FailureReports() {}

  /** Adds a cluster that has started. */
  public static void started(Moldau cluster) {
    RUNNING.put(cluster, "");
  }

  /** Removes a cluster that is about to stop, and keeps its report until the test ends. */
  public static void stopping(Moldau cluster) {
    if (RUNNING.remove(cluster) != null) {
      LAST_STOPPED.set(of(cluster));
    }
  }

  /** Removes a cluster of an application context, because {@link ContextListener} reports it. */
  static void leaveToContext(Moldau cluster) {
    RUNNING.remove(cluster);
  }

  /** Prints the last cluster that this thread stopped, and each running cluster that has news. */
  static void print() {
    if (LAST_STOPPED.get() != null) {
      System.err.println(LAST_STOPPED.get());
    }
    for (Moldau cluster : RUNNING.keySet()) {
      String report = of(cluster);
      if (!report.equals(RUNNING.replace(cluster, report))) {
        System.err.println(report);
      }
    }
  }

  /** Drops the report of the last cluster that this thread stopped. */
  static void forgetStopped() {
    LAST_STOPPED.remove();
  }

  /** Returns the last lines of a cluster's log, and what its clients did. */
  static String of(Moldau cluster) {
    return "Moldau's log:\n" + cluster.log() + "\n" + cluster.story();
  }
}
