# wurstmeister's dialect: the advertised address in two variables, topics at the start,
# a ZooKeeper, which stands here only so that its name resolves. One address is told
# to all, so that the service shares the broker's network, where it is right too.
version: "2.4"
services:
  zookeeper:
    image: ${MOLDAU_IMAGE:-moldau:dev} # wurstmeister/zookeeper
    command: sh -c "echo clientPort=2181 > /tmp/zoo.cfg; exec zookeeper-server-start /tmp/zoo.cfg"
    healthcheck: {disable: true} # The image's check looks for a broker.

  kafka:
    image: ${MOLDAU_IMAGE:-moldau:dev} # wurstmeister/kafka
    depends_on:
      - zookeeper
    ports:
      - "127.0.0.1:${PORT:-9092}:${PORT:-9092}"
    environment:
      KAFKA_BROKER_ID: -1
      KAFKA_ADVERTISED_HOST_NAME: localhost
      KAFKA_ADVERTISED_PORT: ${PORT:-9092}
      KAFKA_PORT: ${PORT:-9092}
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_CREATE_TOPICS: "UploadFile:1:1,Seen:3:1:compact"
      KAFKA_LOG_DIRS: /var/lib/kafka/data
    volumes:
      - data:/var/lib/kafka/data

  service:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    depends_on:
      - kafka
    network_mode: service:kafka
    environment:
      BOOTSTRAP: localhost:${PORT:-9092}
    command: sleep infinity
    healthcheck: {disable: true} # The image's check looks for a broker.
    stop_grace_period: 0s # Nothing is lost with it.

volumes:
  data:
