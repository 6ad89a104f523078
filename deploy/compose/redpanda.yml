# A file for redpandadata/redpanda: the flags of redpanda start, a health check with rpk, and a service that creates a topic.
version: "2.4"
services:
  redpanda:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    command:
      - redpanda
      - start
      - --kafka-addr internal://0.0.0.0:9092,external://0.0.0.0:19092
      - --advertise-kafka-addr internal://redpanda:9092,external://localhost:${PORT:-19092}
      - --schema-registry-addr internal://0.0.0.0:8081,external://0.0.0.0:18081
      - --rpc-addr redpanda:33145
      - --advertise-rpc-addr redpanda:33145
      - --mode dev-container
      - --smp 1
    ports:
      - 127.0.0.1:${PORT:-19092}:19092
      - 127.0.0.1:${REGISTRY_PORT:-18081}:18081
    volumes:
      - data:/var/lib/redpanda/data
    healthcheck:
      test: rpk cluster health | grep -E 'Healthy:.+true'
      interval: 2s
      retries: 15

  service:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    depends_on:
      redpanda: {condition: service_healthy}
    environment:
      BOOTSTRAP: redpanda:9092
      REGISTRY: http://redpanda:18081
    entrypoint: [sh, -c]
    command: ["rpk topic create events -p 3 -X brokers=redpanda:9092; sleep infinity"]
    healthcheck: {disable: true}

volumes:
  data:
