package org.apache.kafka.raft;

/** Kafka's class is final, so it cannot be faked. */
public abstract class KafkaRaftClient<T> implements RaftClient<T> {}
