# One node with the schema registry, and with Iceberg tables in an S3 server. To try it:
#
#   export S3_SECRET=$(openssl rand -hex 16)
#   docker compose -f tables.yml up -d
#   echo tea | docker compose -f tables.yml exec -T kafka moldau produce notes
#   docker compose -f tables.yml exec kafka moldau tables enable notes --mode text --apply
#   echo "CREATE SECRET (TYPE s3, KEY_ID 'example', SECRET '$S3_SECRET', ENDPOINT 'localhost:8333', URL_STYLE 'path', USE_SSL false);
#     ATTACH '' AS m (TYPE iceberg, ENDPOINT 'http://localhost:8181', AUTHORIZATION_TYPE 'none'); SELECT value FROM m.kafka.notes" | duckdb
#
# Readers of real tables need keys that only read. See docs/guide/tables.md.
services:
  kafka:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    depends_on:
      bucket:
        condition: service_completed_successfully
    ports:
      - "127.0.0.1:${PORT:-9092}:9092"
      - "127.0.0.1:${REGISTRY_PORT:-8081}:8081"
      - "127.0.0.1:${CATALOG_PORT:-8181}:8181"
    environment:
      KAFKA_LISTENERS: PLAINTEXT://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:${PORT:-9092}
      MOLDAU_REGISTRY_LISTENER: :8081
      MOLDAU_TABLES_LISTENER: :8181
      MOLDAU_TABLES_URL: s3://lake/kafka?endpoint=http://s3:8333
      AWS_ACCESS_KEY_ID: &key example
      AWS_SECRET_ACCESS_KEY: &secret ${S3_SECRET:?export a random S3_SECRET}
    volumes:
      - data:/var/lib/kafka/data

  s3:
    image: &seaweedfs chrislusf/seaweedfs:4.18
    command: server -dir=/data -ip=s3 -s3 -s3.port.iceberg=0 -master.telemetry=false -master.volumeSizeLimitMB=256 -volume.max=0
    ports:
      - "127.0.0.1:${S3_PORT:-8333}:8333"
    environment:
      AWS_ACCESS_KEY_ID: *key
      AWS_SECRET_ACCESS_KEY: *secret
    volumes:
      - objects:/data

  # Creates the bucket, and ends.
  bucket:
    image: *seaweedfs
    depends_on: [s3]
    entrypoint: [sh, -c]
    command:
      - >-
        until echo s3.bucket.list | weed shell -master=s3:9333 | grep -q lake; do
        echo s3.bucket.create -name lake | weed shell -master=s3:9333; sleep 1; done

# The volumes have names, so that no other file in this folder uses them.
volumes:
  data: {name: moldau-tables_data}
  objects: {name: moldau-tables_objects}
