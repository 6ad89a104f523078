package io.github.moldaubroker.spring;

import java.util.List;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;

/** Starts the broker of {@link EmbeddedMoldau} before the beans of an application context. */
final class MoldauContextCustomizerFactory implements ContextCustomizerFactory {
  @Override
  public ContextCustomizer createContextCustomizer(
      Class<?> testClass, List<ContextConfigurationAttributes> attributes) {
    var annotation =
        TestContextAnnotationUtils.findMergedAnnotation(testClass, EmbeddedMoldau.class);
    return annotation == null ? null : new Customizer(annotation);
  }

  /** Spring caches contexts by the equality of their customizers, so this is a record. */
  private record Customizer(EmbeddedMoldau annotation) implements ContextCustomizer {
    @Override
    public void customizeContext(
        ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
      var broker =
          EmbeddedMoldauBroker.start(annotation, context.getEnvironment()::resolvePlaceholders);
      var beans = (DefaultListableBeanFactory) context.getBeanFactory();
      beans.registerSingleton(EmbeddedKafkaBroker.BEAN_NAME, broker);
      beans.registerSingleton("moldau", broker.moldau());
      // Spring destroys beans in reverse order, so the broker outlives the application's clients.
      beans.registerDisposableBean(EmbeddedKafkaBroker.BEAN_NAME, broker);
    }
  }
}
