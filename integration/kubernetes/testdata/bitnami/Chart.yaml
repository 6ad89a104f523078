# A stand-in for Bitnami's Kafka chart, whose images cannot be pulled. It has that chart's names, labels,
# user, paths, listeners and logins with its default values, and runs Apache Kafka with this machine's Java.
apiVersion: v2
name: kafka
version: 32.0.0
