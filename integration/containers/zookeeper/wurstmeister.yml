# The broker's settings of docker-compose.yml in wurstmeister/kafka-docker (May 2022), for "up --scale kafka=3".
# The image differs, and the host's address is that of the engine's bridge. The user decides whether the socket is readable.
version: "2.4"
services:
  kafka:
    image: ${MOLDAU_IMAGE} # build: .
    user: ${BROKER_USER}
    ports: ["${HOST_ADDRESS}::9092"]
    environment:
      DOCKER_API_VERSION: "1.22"
      KAFKA_ADVERTISED_HOST_NAME: ${HOST_ADDRESS}
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
    volumes:
      - ${ENGINE_SOCKET}:/var/run/docker.sock
