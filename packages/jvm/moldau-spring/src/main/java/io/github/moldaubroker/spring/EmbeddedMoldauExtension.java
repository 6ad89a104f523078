package io.github.moldaubroker.spring;

import io.github.moldaubroker.Moldau;
import java.util.Arrays;
import java.util.function.UnaryOperator;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/**
 * Runs the broker of {@link EmbeddedMoldau} for a test class without an application context, and
 * reports that broker after a failed test.
 */
final class EmbeddedMoldauExtension
    implements BeforeAllCallback, ParameterResolver, AfterTestExecutionCallback {
  private static final Namespace NAMESPACE = Namespace.create(EmbeddedMoldauExtension.class);

  @Override
  public void beforeAll(ExtensionContext context) {
    ownBroker(context);
  }

  @Override
  public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
    Class<?> type = parameter.getParameter().getType();
    return (type == Moldau.class || EmbeddedKafkaBroker.class.isAssignableFrom(type))
        && !usesSpring(context);
  }

  @Override
  public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
    EmbeddedMoldauBroker broker = ownBroker(context);
    return parameter.getParameter().getType() == Moldau.class ? broker.moldau() : broker;
  }

  @Override
  public void afterTestExecution(ExtensionContext context) {
    if (context.getExecutionException().isPresent() && !usesSpring(context)) {
      System.err.println(FailureReports.of(ownBroker(context).moldau()));
    }
  }

  /** Returns the broker of the test class or of an enclosing class, or null if Spring runs it. */
  private static EmbeddedMoldauBroker ownBroker(ExtensionContext context) {
    if (usesSpring(context)) {
      return null;
    }
    var annotation =
        AnnotatedElementUtils.findMergedAnnotation(
            context.getRequiredTestClass(), EmbeddedMoldau.class);
    return context
        .getStore(NAMESPACE)
        .computeIfAbsent(
            Resource.class,
            _ -> new Resource(EmbeddedMoldauBroker.start(annotation, UnaryOperator.identity())),
            Resource.class)
        .broker();
  }

  private static boolean usesSpring(ExtensionContext context) {
    return AnnotationSupport.findRepeatableAnnotations(context.getTestClass(), ExtendWith.class)
            .stream()
            .flatMap(annotation -> Arrays.stream(annotation.value()))
            .anyMatch(SpringExtension.class::isAssignableFrom)
        || context.getParent().filter(EmbeddedMoldauExtension::usesSpring).isPresent();
  }

  /** JUnit closes this with its store. */
  private record Resource(EmbeddedMoldauBroker broker) implements AutoCloseable {
    @Override
    public void close() {
      broker.destroy();
    }
  }
}
