# The brokers' settings of zk-single-kafka-multiple.yml in conduktor/kafka-stack-docker-compose (July 2026).
# Only the image, the ports on the host and ZooKeeper's name differ.
version: "2.4"
x-settings: &settings
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT,DOCKER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_LOG4J_LOGGERS: kafka.controller=INFO,kafka.producer.async.DefaultEventHandler=INFO,state.change.logger=INFO
  KAFKA_AUTHORIZER_CLASS_NAME: kafka.security.authorizer.AclAuthorizer
  KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND: "true"
services:
  kafka1:
    image: ${MOLDAU_IMAGE} # confluentinc/cp-kafka:7.8.0
    hostname: kafka1
    depends_on: [zookeeper]
    ports: ["127.0.0.1:${PORT}:${PORT}"]
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka1:19092,EXTERNAL://127.0.0.1:${PORT},DOCKER://host.docker.internal:29092
  kafka2:
    image: ${MOLDAU_IMAGE} # confluentinc/cp-kafka:7.8.0
    hostname: kafka2
    depends_on: [zookeeper]
    ports: ["127.0.0.1:${PORT_2}:${PORT_2}"]
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka2:19093,EXTERNAL://127.0.0.1:${PORT_2},DOCKER://host.docker.internal:29093
  kafka3:
    image: ${MOLDAU_IMAGE} # confluentinc/cp-kafka:7.8.0
    hostname: kafka3
    depends_on: [zookeeper]
    ports: ["127.0.0.1:${PORT_3}:${PORT_3}"]
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka3:19094,EXTERNAL://127.0.0.1:${PORT_3},DOCKER://host.docker.internal:29094
