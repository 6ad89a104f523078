package io.github.moldaubroker.spring;

import io.github.moldaubroker.Moldau;
import java.util.ArrayList;
import java.util.List;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;

/**
 * Watches the brokers in the application context of a test. It reports them if the test fails, and
 * fails the test if a fault never fired. Spring finds this class through spring.factories.
 *
 * <p>The class has no order. Spring therefore calls it first after a test, before it closes a
 * context that has {@code DirtiesContext}.
 */
final class ContextListener implements TestExecutionListener {
  private static final String REPORTED = ContextListener.class.getName();

  @Override
  public void beforeTestMethod(TestContext test) {
    clusters(test).forEach(FailureReports::leaveToContext);
  }

  /** Reports before the {@code AfterEach} methods, because a reset there deletes the story. */
  @Override
  public void afterTestExecution(TestContext test) {
    if (test.getTestException() != null) {
      report(test);
      test.setAttribute(REPORTED, true);
    }
  }

  /** Reports a failure in a {@code BeforeEach} or {@code AfterEach} method. */
  @Override
  public void afterTestMethod(TestContext test) {
    if (test.removeAttribute(REPORTED) == null && test.getTestException() != null) {
      report(test);
    }
    // Closing a cluster checks its faults too, but Spring only logs that exception.
    clusters(test).forEach(Moldau::verifyFaults);
  }

  private static void report(TestContext test) {
    // JUnit aborts a test whose assumption is false by an exception, but that is no failure.
    if (!test.getTestException().getClass().getName().endsWith(".TestAbortedException")) {
      clusters(test).forEach(cluster -> System.err.println(FailureReports.of(cluster)));
    }
  }

  /** Returns the running clusters of a test's context and its parents. It creates no bean. */
  private static List<Moldau> clusters(TestContext test) {
    var clusters = new ArrayList<Moldau>();
    ApplicationContext next = test.hasApplicationContext() ? test.getApplicationContext() : null;
    while (next instanceof ConfigurableApplicationContext context && context.isActive()) {
      for (String name : context.getBeanNamesForType(EmbeddedKafkaBroker.class, false, false)) {
        EmbeddedBrokers.running(context.getBeanFactory().getSingleton(name))
            .ifPresent(clusters::add);
      }
      next = context.getParent();
    }
    return clusters;
  }
}
