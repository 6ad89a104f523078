package org.apache.kafka.server.config;

/**
 * Spring looks for a class of this name to recognize Kafka 3.9 or later. Without it, {@code
 * brokerProperty} would accept only strings.
 */
public interface AbstractKafkaConfig {}
