# The brokers' settings of docker-compose.2_4.yml in tulios/kafkajs. Only the image and the ports on the host differ.
# The test makes the keystores and the JAAS file.
version: "2.4"
x-settings: &settings
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT,SSL:SSL,SSL_HOST:SSL,SASL_SSL:SASL_SSL,SASL_SSL_HOST:SASL_SSL
  KAFKA_AUTO_CREATE_TOPICS_ENABLE: "true"
  KAFKA_DELETE_TOPIC_ENABLE: "true"
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: "0"
  KAFKA_SSL_KEYSTORE_FILENAME: kafka.server.keystore.jks
  KAFKA_SSL_KEYSTORE_CREDENTIALS: keystore_creds
  KAFKA_SSL_KEY_CREDENTIALS: sslkey_creds
  KAFKA_SSL_TRUSTSTORE_FILENAME: kafka.server.truststore.jks
  KAFKA_SSL_TRUSTSTORE_CREDENTIALS: truststore_creds
  KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
  KAFKA_SASL_ENABLED_MECHANISMS: PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
  KAFKA_OPTS: -Djava.security.auth.login.config=/opt/kafka/config/server-jaas.conf
  KAFKA_LOG4J_LOGGERS: kafka.controller=INFO,kafka.producer.async.DefaultEventHandler=INFO,state.change.logger=INFO
  CONFLUENT_SUPPORT_METRICS_ENABLE: "false"
x-files: &files
  - ${SECRETS}:/etc/kafka/secrets:ro
  - ${SECRETS}/server-jaas.conf:/opt/kafka/config/server-jaas.conf:ro
services:
  kafka1:
    image: ${MOLDAU_IMAGE} # confluentinc/cp-kafka:5.4.2
    hostname: kafka1
    depends_on: [zookeeper]
    ports: ["127.0.0.1:${PORT}:${PORT}"]
    volumes: *files
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 0
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka1:29092,PLAINTEXT_HOST://localhost:${PORT},SSL://kafka1:29093,SSL_HOST://localhost:9093,SASL_SSL://kafka1:29094,SASL_SSL_HOST://localhost:9094
  kafka2:
    image: ${MOLDAU_IMAGE} # confluentinc/cp-kafka:5.4.2
    hostname: kafka2
    depends_on: [zookeeper]
    ports: ["127.0.0.1:${PORT_2}:${PORT_2}"]
    volumes: *files
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka2:29095,PLAINTEXT_HOST://localhost:${PORT_2},SSL://kafka2:29096,SSL_HOST://localhost:9096,SASL_SSL://kafka2:29097,SASL_SSL_HOST://localhost:9097
  kafka3:
    image: ${MOLDAU_IMAGE} # confluentinc/cp-kafka:5.4.2
    hostname: kafka3
    depends_on: [zookeeper]
    ports: ["127.0.0.1:${PORT_3}:${PORT_3}"]
    volumes: *files
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka3:29098,PLAINTEXT_HOST://localhost:${PORT_3},SSL://kafka3:29099,SSL_HOST://localhost:9099,SASL_SSL://kafka3:29100,SASL_SSL_HOST://localhost:9100
