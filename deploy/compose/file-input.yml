# apache/kafka with its settings in a mounted server.properties; only the address for
# this machine, which depends on the published port, is a variable.
services:
  kafka:
    image: ${MOLDAU_IMAGE:-moldau:dev} # apache/kafka:4.1.0
    hostname: kafka
    ports:
      - "127.0.0.1:${PORT:-9092}:9092"
    environment:
      CLUSTER_ID: 4L6g3nShT-eMCtK--X86sw
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:${PORT:-9092},PLAINTEXT://kafka:19092
    volumes:
      - ./file-input:/mnt/shared/config:ro
      - data:/var/lib/kafka/data

  service:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    environment:
      BOOTSTRAP: kafka:19092
    command: sleep infinity
    healthcheck: {disable: true} # The image's check looks for a broker.
    stop_grace_period: 0s # Nothing is lost with it.

volumes:
  data:
