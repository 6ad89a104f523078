# Values that take over a release of Bitnami's Kafka chart, if that has its default values.
# docs/guide/migrate-bitnami.md has the steps. Keep these values for as long as the release exists.
bitnami:
  enabled: true
  dynamicQuorum: true # Use false for a release that began before version 32 of that chart.
listeners:
  client: {protocol: SASL_PLAINTEXT}
  interbroker: {protocol: SASL_PLAINTEXT}
  controller: {protocol: SASL_PLAINTEXT}
acls: {enabled: false}
overrideConfiguration:
  sasl.mechanism.inter.broker.protocol: PLAIN
  sasl.mechanism.controller.protocol: PLAIN
  sasl.enabled.mechanisms: PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
controller:
  podSecurityContext: {runAsUser: 1001, fsGroup: 1001}
