# bitnami's dialect, as Flink's playground has it: topics are made by whoever writes
# first, with two partitions.
services:
  kafka:
    image: ${MOLDAU_IMAGE:-moldau:dev} # bitnami/kafka:3.9.0
    ports:
      - "127.0.0.1:${PORT:-9092}:9094"
    environment:
      KAFKA_CFG_NODE_ID: 0
      KAFKA_CFG_PROCESS_ROLES: controller,broker
      KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka:9093
      KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093,EXTERNAL://:9094
      KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092,EXTERNAL://localhost:${PORT:-9092}
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT
      KAFKA_CFG_NUM_PARTITIONS: 2
      ALLOW_PLAINTEXT_LISTENER: "yes"
    volumes:
      - data:/bitnami/kafka

  service:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    environment:
      BOOTSTRAP: kafka:9092
    command: sleep infinity
    healthcheck: {disable: true} # The image's check looks for a broker.
    stop_grace_period: 0s # Nothing is lost with it.

volumes:
  data:
