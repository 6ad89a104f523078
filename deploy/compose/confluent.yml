# The broker and the schema registry of Confluent's all-in-one example, with what they carry
# for JMX and for services of Confluent's. Connect, ksqlDB and the REST proxy of
# the example are images of their own and are left out; what they wait for at their
# start, the script "cub kafka-ready", is what the service below waits for.
services:
  broker:
    image: ${MOLDAU_IMAGE:-moldau:dev} # confluentinc/cp-kafka:8.2.0
    hostname: broker
    ports:
      - "127.0.0.1:${PORT:-9092}:9092"
      - "127.0.0.1::9101"
    environment:
      CLUSTER_ID: MkU3OEVBNTcwNTJENDM2Qk
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:29093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PLAINTEXT://broker:29092,CONTROLLER://broker:29093,PLAINTEXT_HOST://0.0.0.0:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:${PORT:-9092}
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_JMX_PORT: 9101
      KAFKA_JMX_HOSTNAME: localhost
      KAFKA_CONFLUENT_SCHEMA_REGISTRY_URL: http://schema-registry:8081
      KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
    volumes:
      - data:/tmp/kraft-combined-logs

  schema-registry:
    image: ${MOLDAU_IMAGE:-moldau:dev} # confluentinc/cp-schema-registry:8.2.0
    hostname: schema-registry
    depends_on:
      - broker
    ports:
      - "127.0.0.1:${REGISTRY_PORT:-8081}:8081"
    environment:
      SCHEMA_REGISTRY_HOST_NAME: schema-registry
      SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS: broker:29092
      SCHEMA_REGISTRY_LISTENERS: http://0.0.0.0:8081

  service:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    depends_on:
      - broker
    environment:
      BOOTSTRAP: broker:29092
      REGISTRY: http://schema-registry:8081
    command: sh -c "cub kafka-ready -b $$BOOTSTRAP 1 40 && exec sleep infinity"
    healthcheck: {disable: true} # The image's check looks for a broker.
    stop_grace_period: 0s # Nothing is lost with it.

volumes:
  data:
