# Three nodes, each a broker and a controller. Any one of them may fail. Clients on this
# machine connect to localhost:9092, 9093 and 9094. The variables are those of apache/kafka
# and confluentinc/cp-kafka. Each node has the console, the first one at
# http://localhost:9464/console. To open it, export MOLDAU_CONSOLE_PASSWORD before you start them.
# Each node has the schema registry, too: at http://localhost:8081, 8082 and 8083.
x-node: &node
  image: ${MOLDAU_IMAGE:-moldau:dev}

x-settings: &settings
  CLUSTER_ID: MkU3OEVBNTcwNTJENDM2Qk
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  KAFKA_LOG_DIRS: /var/lib/kafka/data
  MOLDAU_REGISTRY_LISTENER: ":8081"
  MOLDAU_CONSOLE_PASSWORD: # From your shell. Without it, the console is closed.

services:
  kafka-1:
    <<: *node
    ports:
      - "127.0.0.1:${PORT:-9092}:9092"
      - "127.0.0.1:${CONSOLE_PORT:-9464}:${CONSOLE_PORT:-9464}"
      - "127.0.0.1:${REGISTRY_PORT:-8081}:8081"
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      MOLDAU_ADMIN_LISTENER: ":${CONSOLE_PORT:-9464}"
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://localhost:${PORT:-9092}
    volumes:
      - data-1:/var/lib/kafka/data

  kafka-2:
    <<: *node
    ports:
      - "127.0.0.1:${PORT_2:-9093}:9092"
      - "127.0.0.1:${CONSOLE_PORT_2:-9465}:${CONSOLE_PORT_2:-9465}"
      - "127.0.0.1:${REGISTRY_PORT_2:-8082}:8081"
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      MOLDAU_ADMIN_LISTENER: ":${CONSOLE_PORT_2:-9465}"
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092,PLAINTEXT_HOST://localhost:${PORT_2:-9093}
    volumes:
      - data-2:/var/lib/kafka/data

  kafka-3:
    <<: *node
    ports:
      - "127.0.0.1:${PORT_3:-9094}:9092"
      - "127.0.0.1:${CONSOLE_PORT_3:-9466}:${CONSOLE_PORT_3:-9466}"
      - "127.0.0.1:${REGISTRY_PORT_3:-8083}:8081"
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      MOLDAU_ADMIN_LISTENER: ":${CONSOLE_PORT_3:-9466}"
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092,PLAINTEXT_HOST://localhost:${PORT_3:-9094}
    volumes:
      - data-3:/var/lib/kafka/data

  # Any service of the project.
  service:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    depends_on:
      kafka-1: {condition: service_healthy}
      kafka-2: {condition: service_healthy}
      kafka-3: {condition: service_healthy}
    environment:
      BOOTSTRAP: kafka-1:19092,kafka-2:19092,kafka-3:19092
      REGISTRY: http://kafka-1:8081,http://kafka-2:8081,http://kafka-3:8081
    command: sleep infinity
    healthcheck: {disable: true} # The image's check looks for a broker.
    stop_grace_period: 0s # Nothing is lost with it.

volumes:
  data-1:
  data-2:
  data-3:
