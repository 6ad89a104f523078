apiVersion: v2
name: moldau
description: A Kafka-compatible cluster whose nodes are brokers and controllers at the same time
type: application
version: 0.2.0
appVersion: 0.2.0
# The node id comes from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
home: https://github.com/moldau-broker/moldau
annotations:
  licenses: Apache-2.0
