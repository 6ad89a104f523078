# As in the tests of kafka-go: the entry point of a file for Bitnami's image creates a SCRAM user before the broker starts.
version: "2.4"
services:
  kafka:
    image: ${MOLDAU_IMAGE}
    environment:
      KAFKA_CFG_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_CFG_LISTENERS: PLAINTEXT://kafka:9092,SASL_PLAINTEXT://kafka:9093
      KAFKA_CFG_SASL_ENABLED_MECHANISMS: SCRAM-SHA-256,SCRAM-SHA-512
      KAFKA_OPTS: -Djava.security.auth.login.config=/opt/bitnami/kafka/config/kafka_jaas.conf
    entrypoint:
      - /bin/bash
      - -ec
      - >-
        echo 'KafkaServer { org.apache.kafka.common.security.scram.ScramLoginModule required; };' >/opt/bitnami/kafka/config/kafka_jaas.conf;
        /opt/bitnami/kafka/bin/kafka-configs.sh --zookeeper zookeeper:2181 --alter --entity-type users --entity-name alice
        --add-config 'SCRAM-SHA-256=[password=one],SCRAM-SHA-512=[password=two]';
        exec /entrypoint.sh /run.sh
