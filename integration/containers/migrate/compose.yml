# One node with the variables of apache/kafka. The test changes only NODE_IMAGE.
version: "2.4"
services:
  kafka-1:
    image: ${NODE_IMAGE}
    ports: ["127.0.0.1:${PORT}:9092"]
    environment:
      CLUSTER_ID: 4L6g3nShT-eMCtK--X86sw
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://localhost:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://127.0.0.1:${PORT}
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      # The rest of the file, except the volume "data", is for the stand-in.
      HOST_JAVA: ${JAVA_BINARY}
    volumes:
      - data:/var/lib/kafka/data
      - ${APACHE_LIBS}:/opt/kafka/libs:ro
      - /usr/lib:/usr/lib:ro
      - /usr/lib:/lib:ro
      - ${LOADER_DIR}:/lib64:ro
      - ${JAVA_SETTINGS}:${JAVA_SETTINGS}:ro
volumes:
  data:
