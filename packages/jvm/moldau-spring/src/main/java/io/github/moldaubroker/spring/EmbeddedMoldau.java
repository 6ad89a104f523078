package io.github.moldaubroker.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.core.annotation.AliasFor;
import org.springframework.test.context.aot.DisabledInAotMode;

/**
 * Takes the place of Spring's {@code EmbeddedKafka}, with the same attributes.
 *
 * <p>It sets the system properties {@code spring.kafka.bootstrap-servers} and {@code
 * spring.embedded.kafka.brokers}, and registers an {@link EmbeddedMoldauBroker} as the bean {@code
 * embeddedKafka}. The broker lives as long as the application context. In a JUnit test without a
 * context, it lives as long as the test class and is available as a parameter.
 *
 * <p>Topics and broker properties may contain placeholders such as {@code ${orders.topic}}.
 */
@Target(ElementType.TYPE)
@Retention(RetentionPolicy.RUNTIME)
@Documented
@Inherited
@DisabledInAotMode
@ExtendWith(EmbeddedMoldauExtension.class)
public @interface EmbeddedMoldau {
  /** The same as {@link #count()}. */
  @AliasFor("count")
  int value() default 1;

  /** The number of brokers. */
  @AliasFor("value")
  int count() default 1;

  /** The ports of the brokers, which must be consecutive. 0 takes free ports. */
  int[] ports() default 0;

  /** The number of partitions of {@link #topics()}, and the default of {@code num.partitions}. */
  int partitions() default 2;

  /** Topics to create, with a replica on each broker. */
  String[] topics() default {};

  /** Broker settings as {@code name=value}. They override {@link #brokerPropertiesLocation()}. */
  String[] brokerProperties() default {};

  /** A resource with broker settings, such as {@code classpath:broker.properties}. */
  String brokerPropertiesLocation() default "";

  /** The system property that gets the addresses, besides {@code spring.embedded.kafka.brokers}. */
  String bootstrapServersProperty() default "spring.kafka.bootstrap-servers";

  /** The timeout of {@code addTopics}, in seconds. */
  int adminTimeout() default 10;

  /** Has no effect, because the brokers stop together and their data is dropped. */
  boolean controlledShutdown() default false;
}
