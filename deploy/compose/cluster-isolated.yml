# Three controllers and three brokers in containers of their own, as in apache/kafka's example
# of isolated roles. The brokers start by the script of confluentinc/cp-kafka, to show that
# both ways work. The data ends with the containers.
x-all: &all
  CLUSTER_ID: 4L6g3nShT-eMCtK--X86sw
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@controller-1:9093,2@controller-2:9093,3@controller-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LOG_DIRS: /tmp/kraft-combined-logs

x-controller-settings: &controller-settings
  <<: *all
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LISTENERS: CONTROLLER://:9093

x-broker-settings: &broker-settings
  <<: *all
  KAFKA_PROCESS_ROLES: broker
  KAFKA_LISTENERS: PLAINTEXT://:19092,PLAINTEXT_HOST://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  KAFKA_NUM_PARTITIONS: 2

x-broker: &broker
  image: ${MOLDAU_IMAGE:-moldau:dev}
  command: /etc/confluent/docker/run
  depends_on: [controller-1, controller-2, controller-3]

services:
  controller-1:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    environment:
      <<: *controller-settings
      KAFKA_NODE_ID: 1

  controller-2:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    environment:
      <<: *controller-settings
      KAFKA_NODE_ID: 2

  controller-3:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    environment:
      <<: *controller-settings
      KAFKA_NODE_ID: 3

  kafka-1:
    <<: *broker
    ports:
      - "127.0.0.1:${PORT:-9092}:9092"
    environment:
      <<: *broker-settings
      KAFKA_NODE_ID: 4
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://localhost:${PORT:-9092}

  kafka-2:
    <<: *broker
    ports:
      - "127.0.0.1:${PORT_2:-9093}:9092"
    environment:
      <<: *broker-settings
      KAFKA_NODE_ID: 5
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092,PLAINTEXT_HOST://localhost:${PORT_2:-9093}

  kafka-3:
    <<: *broker
    ports:
      - "127.0.0.1:${PORT_3:-9094}:9092"
    environment:
      <<: *broker-settings
      KAFKA_NODE_ID: 6
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092,PLAINTEXT_HOST://localhost:${PORT_3:-9094}

  # Any service of the project.
  service:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    depends_on:
      kafka-1: {condition: service_healthy}
      kafka-2: {condition: service_healthy}
      kafka-3: {condition: service_healthy}
    environment:
      BOOTSTRAP: kafka-1:19092,kafka-2:19092,kafka-3:19092
    command: sleep infinity
    healthcheck: {disable: true} # The image's check looks for a broker.
    stop_grace_period: 0s # Nothing is lost with it.
