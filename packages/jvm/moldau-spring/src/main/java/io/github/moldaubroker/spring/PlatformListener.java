package io.github.moldaubroker.spring;

import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;

/**
 * Prints the {@link FailureReports} when a test or a test class fails. JUnit finds this class
 * through META-INF/services.
 */
public final class PlatformListener implements TestExecutionListener {
  @Override
  public void executionStarted(TestIdentifier test) {
    FailureReports.forgetStopped();
  }

  @Override
  public void executionFinished(TestIdentifier test, TestExecutionResult result) {
    if (result.getStatus() == TestExecutionResult.Status.FAILED) {
      FailureReports.print();
    }
    FailureReports.forgetStopped();
  }
}
