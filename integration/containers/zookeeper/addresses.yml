# Three brokers in the style of confluentinc/cp-kafka that set nothing but their ids and addresses. Their data is on the image's volume.
version: "2.4"
x-broker: &broker
  image: ${MOLDAU_IMAGE}
  depends_on: [zookeeper]
services:
  kafka-1:
    <<: *broker
    environment:
      KAFKA_BROKER_ID: 1
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092
  kafka-2:
    <<: *broker
    environment:
      KAFKA_BROKER_ID: 2
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092
  kafka-3:
    <<: *broker
    environment:
      KAFKA_BROKER_ID: 3
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092
