# A stand-in for apache/kafka, which cannot be pulled. compose.yml mounts Java and Kafka's jars.
ARG BASE=moldau:dev
FROM $BASE
COPY launch /etc/kafka/docker/launch
HEALTHCHECK NONE
