# The broker of Debezium's tutorial: a role and an id under names without KAFKA_.
# Connect and the database of the tutorial are images of their own and are left out;
# connect-topics makes Connect's three topics as its worker does.
services:
  kafka:
    image: ${MOLDAU_IMAGE:-moldau:dev} # quay.io/debezium/kafka:3.2
    ports:
      - "127.0.0.1:${PORT:-9092}:9092"
    environment:
      CLUSTER_ID: 5Yr1SIgYQz-b-dgRabWx4g
      NODE_ID: 1
      NODE_ROLE: combined
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_LISTENERS: PLAINTEXT://:19092,CONTROLLER://:9093,HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:19092,HOST://localhost:${PORT:-9092}
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
    volumes:
      - data:/var/lib/kafka/data

  connect-topics:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    depends_on:
      kafka:
        condition: service_healthy
    command: >-
      sh -ec "for topic in my_connect_configs:1 my_connect_offsets:25 my_connect_statuses:5; do
      kafka-topics --bootstrap-server kafka:19092 --create --topic $${topic%:*} --partitions $${topic#*:}
      --replication-factor 1 --config cleanup.policy=compact; done"

  service:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    environment:
      BOOTSTRAP: kafka:19092
    command: sleep infinity
    healthcheck: {disable: true} # The image's check looks for a broker.
    stop_grace_period: 0s # Nothing is lost with it.

volumes:
  data:
