# A broker as a project keeps it beside its services: healthy before they start, its
# data on a volume, its topics made at the start. The console is at
# http://localhost:9464/console. It needs a password, because the browser is outside of the
# container: export MOLDAU_CONSOLE_PASSWORD before you start it. The schema registry is at
# http://localhost:8081, and for other containers at http://kafka:8081.
services:
  kafka:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    ports:
      - "127.0.0.1:${PORT:-9092}:9092"
      - "127.0.0.1:${CONSOLE_PORT:-9464}:${CONSOLE_PORT:-9464}"
      - "127.0.0.1:${REGISTRY_PORT:-8081}:8081"
    environment:
      KAFKA_LISTENERS: INSIDE://:19092,OUTSIDE://:9092
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka:19092,OUTSIDE://localhost:${PORT:-9092}
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_CREATE_TOPICS: numbers:1:1,latest:3:1:compact
      MOLDAU_ADMIN_LISTENER: ":${CONSOLE_PORT:-9464}"
      MOLDAU_REGISTRY_LISTENER: ":8081"
      MOLDAU_CONSOLE_PASSWORD: # From your shell. Without it, the console is closed.
    volumes:
      - data:/var/lib/kafka/data
    healthcheck:
      test: ["CMD", "kafka-topics", "--bootstrap-server", "localhost:19092", "--list"]
      interval: 1s
      timeout: 5s
      retries: 30

  # Any service of the project.
  service:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    depends_on:
      kafka:
        condition: service_healthy
    environment:
      BOOTSTRAP: kafka:19092
      REGISTRY: http://kafka:8081
    command: sleep infinity
    healthcheck: {disable: true} # The image's check looks for a broker.
    stop_grace_period: 0s # Nothing is lost with it.

volumes:
  data:
