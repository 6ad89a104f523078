# One node with a backup in an S3 server. Start it with a secret for that server:
#
#   export S3_SECRET=$(openssl rand -hex 16)
#   docker compose -f backup.yml up -d
#
# To try a disaster, write some records, and then:
#
#   docker compose -f backup.yml rm -sf kafka && docker volume rm moldau-backup_data
#   docker compose -f backup.yml run --rm kafka moldau restore --from-environment --apply
#   docker compose -f backup.yml up -d
#
# A real backup belongs on another machine, and needs key-file in its URL. See docs/guide/backup.md.
services:
  kafka:
    image: ${MOLDAU_IMAGE:-moldau:dev}
    depends_on:
      bucket:
        condition: service_completed_successfully
    ports:
      - "127.0.0.1:${PORT:-9092}:9092"
    environment:
      KAFKA_LISTENERS: PLAINTEXT://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:${PORT:-9092}
      MOLDAU_REMOTE_URL: s3://backups/kafka?endpoint=http://s3:8333
      MOLDAU_BACKUP_ENABLE: "true"
      # The server has no published port, and its volume is beside that of the node.
      MOLDAU_BACKUP_ALLOW_UNENCRYPTED: "true"
      AWS_ACCESS_KEY_ID: &key example
      AWS_SECRET_ACCESS_KEY: &secret ${S3_SECRET:?export a random S3_SECRET}
    volumes:
      - data:/var/lib/kafka/data

  s3:
    image: &seaweedfs chrislusf/seaweedfs:4.18
    command: server -dir=/data -ip=s3 -s3 -master.telemetry=false -master.volumeSizeLimitMB=256 -volume.max=0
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
        until echo s3.bucket.list | weed shell -master=s3:9333 | grep -q backups; do
        echo s3.bucket.create -name backups | weed shell -master=s3:9333; sleep 1; done

# The volumes have names, so that no other file in this folder uses them.
volumes:
  data: {name: moldau-backup_data}
  objects: {name: moldau-backup_objects}
