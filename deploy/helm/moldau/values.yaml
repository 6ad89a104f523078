# The names are those of Bitnami's Kafka chart where that chart has the same feature.
# An unknown name is an error, so that no value is ignored silently.

image:
  registry: ""
  repository: moldau
  tag: "" # The default is the chart's appVersion.
  pullPolicy: IfNotPresent
  pullSecrets: []

fullnameOverride: ""
clusterDomain: cluster.local

# Broker settings by Kafka's names, such as "log.retention.hours: 24". They override the chart's settings.
# They are stored in a ConfigMap, so pass secrets in extraEnvVars with secretKeyRef.
overrideConfiguration: {}
extraEnvVars: []
logFormat: json # text, json or kafka

# Each protocol is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
listeners:
  client:
    protocol: SASL_PLAINTEXT
    sslClientAuth: none # none, requested or required
  # With SSL, these two listeners require client certificates.
  interbroker:
    protocol: SASL_PLAINTEXT
  controller:
    protocol: SASL_PLAINTEXT

# Empty passwords are generated at the installation and kept by upgrades. Tools that only render
# the chart, such as Argo CD, cannot keep them: give them passwords or existingSecret.
sasl:
  client:
    users: [user1]
    passwords: [] # A list, or one string with commas. Quote a password that looks like a number.
  interbroker:
    user: inter_broker_user
    password: ""
  controller:
    user: controller_user
    password: ""
  # A Secret with the keys client-passwords, inter-broker-password and controller-password.
  existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. The certificate must be
  # valid for *.FULLNAME-headless.NAMESPACE.svc.CLUSTER_DOMAIN and for the name of the Service.
  # Without this value, the chart generates a certificate that is valid for ten years.
  existingSecret: ""

# The nodes. Each is a controller and a broker.
controller:
  replicaCount: 3 # It cannot be changed after the installation.
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 2Gi # It includes the page cache.
  persistence:
    enabled: true
    size: 8Gi
    storageClass: ""
  pdb:
    create: true
    maxUnavailable: 1
  podSecurityContext:
    enabled: true # Use false on OpenShift, which chooses the user itself.
    runAsUser: 1000
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
  terminationGracePeriodSeconds: 60
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {} # The default prefers a different machine for each node.
  topologySpreadConstraints: []

# More nodes, which are only brokers. Their ids are "10" and the number of the pod: 100, 101 and so on.
# They use the other values of "controller". An upgrade that removes a broker with replicas fails.
broker:
  replicaCount: 0

# A schema registry on port 8081 of each node and of the Service. It has the TLS and the users of the
# client listener.
schemaRegistry:
  enabled: false

# The object store of tiered topics and of the backup.
remote:
  url: "" # s3://BUCKET/PREFIX?endpoint=URL&region=NAME
  # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or a service account with a role.
  existingSecret: ""
  serviceAccountName: ""
  # A Secret with ca.crt, the authority of the store's certificate. It replaces the public authorities.
  existingCASecret: ""
  # A Secret with backup.key, from "moldau remote new-key". It encrypts the store. Keep a copy outside of Kubernetes.
  existingKeySecret: ""

backup:
  enabled: false # It needs remote.url.
  # The name of a cut, as "moldau remote verify" prints it. Pods with empty volumes restore it before they start.
  # Set it when you install the chart after a disaster, and remove it afterwards.
  # The passwords and the numbers of nodes may differ from those of the lost cluster.
  restoreCut: ""

metrics:
  serviceMonitor:
    enabled: false # It needs the Prometheus operator.
    interval: 30s
    labels: {}
    # Add at most one of /metrics/jmx, /metrics/confluent and /metrics/strimzi, because they share names.
    paths: [/metrics, /metrics/kafka-exporter]
