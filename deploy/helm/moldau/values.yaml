# docs/guide/kubernetes.md explains the chart. Many names are those of Bitnami's Kafka chart.
# An unknown name is an error, so that no value is ignored silently.

image:
  registry: ""
  repository: moldau
  tag: "" # The default is the chart's appVersion.
  digest: "" # sha256:..., which replaces the tag.
  pullPolicy: IfNotPresent
  pullSecrets: []

fullnameOverride: ""
clusterDomain: cluster.local
commonLabels: {} # For all objects and pods.
commonAnnotations: {} # For all objects.

# Broker settings by Kafka's names, such as "log.retention.hours: 24". They override the chart's settings.
# They are stored in a ConfigMap and in the pods' annotations, so pass secrets in extraEnvVars with secretKeyRef.
overrideConfiguration: {}
logFormat: json # text, json or kafka

# Additions to the pods of all nodes, in the form of Kubernetes.
extraEnvVars: []
extraEnvVarsCM: "" # The name of a ConfigMap with variables.
extraEnvVarsSecret: "" # The name of a Secret with variables.
extraVolumes: []
extraVolumeMounts: []
initContainers: [] # They also run before the check of an upgrade.
sidecars: []

# Each protocol is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
listeners:
  client:
    protocol: SASL_SSL
    sslClientAuth: none # none, requested or required
  external: # Only with externalAccess.
    protocol: SASL_SSL
    sslClientAuth: none
  # With SSL, these two listeners require client certificates. An upgrade cannot change their protocols.
  interbroker:
    protocol: SASL_SSL
  controller:
    protocol: SASL_SSL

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
  # A Secret with the keys client-users, client-passwords, inter-broker-password and controller-password.
  # The first has the names of client.users, with commas, in the order of the passwords.
  existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. The certificate must be
  # valid for *.FULLNAME-headless.NAMESPACE.svc.CLUSTER_DOMAIN and for the name of the Service.
  existingSecret: ""
  # Or let cert-manager issue it: {name: my-issuer, kind: ClusterIssuer}. The issuer must fill in ca.crt.
  issuerRef: {}
  # Without both, the chart generates an authority and a certificate for ten years, and keeps them.
  # More names and addresses for a certificate that is generated or issued.
  extraNames: []

# With ACLs, clients may do only what an ACL allows. The nodes are super users.
acls:
  # auto: ACLs are on, and the first user of sasl.client is a super user, too.
  # true: only the nodes and superUsers are super users. false: every client may do everything.
  enabled: auto
  superUsers: [] # Such as "User:admin".

# An upgrade that turns off the ACLs, or the TLS or SASL of a listener for clients, is rejected without this.
# So is one that makes another user the first of sasl.client while acls.enabled is auto.
allowLessSecurity: false

# A Service for each pod, which leads to the listener "external".
# In host and in the annotations, {pod} stands for the name of the pod, and {id} for its node id.
externalAccess:
  enabled: false
  type: LoadBalancer # Or NodePort.
  host: "" # Such as "kafka-{id}.example.com". The default is the address of the load balancer or of the pod's machine.
  port: 9094 # Of each load balancer.
  nodePorts: [] # One for each pod, the controllers first. By default, Kubernetes chooses them.
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: Cluster # With Local, the broker sees the addresses of the clients.

rack:
  nodeLabel: "" # The label of Kubernetes' nodes that becomes broker.rack, such as topology.kubernetes.io/zone.

service:
  annotations: {}

# Only the nodes and the chart's jobs may reach the ports between nodes.
# The lists have the form of a NetworkPolicy's "from".
networkPolicy:
  enabled: true
  clientsFrom: [] # The client listener, the schema registry and the catalog. An empty list allows everybody.
  # The metrics, which need no login, and the console. An empty list allows nobody; "kubectl port-forward" still works.
  adminFrom: [] # Such as {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}
  extraIngress: [] # More rules, such as for the ports of sidecars.

# After each installation and upgrade, a job runs "moldau apply" with these lists. See docs/guide/apply.md.
provisioning:
  enabled: true # A restore needs false, because saved lists may be older than the backup.
  topics: [] # {name: orders, partitions: 12, config: {retention.ms: 7d}}
  users: [] # {name: shop, passwordSecret: {name: shop-login, key: password}}
  acls: [] # {principal: "User:shop", topic: orders, operations: [read, write]}
  quotas: [] # {user: shop, config: {producer_byte_rate: 10MiB}}
  delete: [] # The kinds of which the job deletes all that is not listed: topics, settings, users, acls, quotas.
  deleteRecords: false # Let the job delete topics, and change settings that delete records. Otherwise it logs their count and fails.
  keep: {} # Never delete these: {topics: ["app-*"], users: [admin]}. The chart adds the users of "sasl".

# The nodes. Each is a controller and a broker.
controller:
  replicaCount: 3 # It cannot be changed after the installation.
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
    limits:
      memory: 2Gi # It includes the page cache.
  persistence:
    enabled: true
    size: 8Gi # The guide has the steps for a larger size.
    storageClass: ""
  pdb:
    create: true
    maxUnavailable: 1
  podSecurityContext:
    enabled: true # Use false on OpenShift, which chooses the user itself.
    runAsUser: 1000
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
  # A pod waits for its turn to stop until a minute of this time is left. Allow for the restart of another pod.
  terminationGracePeriodSeconds: 300
  updateStrategy: {type: RollingUpdate} # With OnDelete, a pod changes only when you delete it.
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {} # The default prefers a different machine for each node.
  topologySpreadConstraints: [] # The default prefers the zone with the fewest nodes.

# More nodes, which are only brokers. Their ids are "10" and the number of the pod: 100, 101 and so on.
# An upgrade that removes a broker with replicas fails.
# Each value of "controller" except pdb may be repeated here, such as "resources". Otherwise the brokers use that of "controller".
broker:
  replicaCount: 0

# A schema registry on port 8081 of each node and of the Service. It has the TLS and the users of the
# client listener.
schemaRegistry:
  enabled: false

# Iceberg tables of topics, and their catalog on port 8181 of each broker and of the Service. The catalog has the TLS and the
# users of the client listener. The credentials and the authority of the store are those under "remote".
tables:
  url: "" # s3://BUCKET/PREFIX?endpoint=URL&region=NAME, outside of remote.url

# The object store of tiered topics and of the backup.
remote:
  url: "" # s3://BUCKET/PREFIX?endpoint=URL&region=NAME
  # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or a service account with a role.
  existingSecret: ""
  serviceAccountName: ""
  # A Secret with ca.crt, the CA of the store's certificate. It replaces the public CAs.
  existingCASecret: ""
  # A Secret with backup.key, from "moldau remote new-key". It encrypts the store. Keep a copy outside of Kubernetes.
  existingKeySecret: ""

backup:
  enabled: false # It needs remote.url, and remote.existingKeySecret or allowUnencrypted.
  allowUnencrypted: false # The backup has all records, password hashes and secret settings.
  # The name of a restore point, as "moldau remote verify" prints it. Pods with empty volumes restore it before they start.
  # Set it when you install the chart after a disaster, and remove it afterwards.
  # The passwords and the numbers of nodes may differ from those of the lost cluster.
  restorePoint: ""

# The clusters whose topics "moldau mirror" may copy, each as NAME: SECRET. The Secret has the file client.properties, with
# bootstrap.servers and credentials. Its other files, such as a CA certificate, are beside it in /etc/moldau/mirror/NAME.
mirror:
  sources: {}

metrics:
  serviceMonitor:
    enabled: false # It needs the Prometheus operator, and Prometheus in networkPolicy.adminFrom.
    interval: 30s
    labels: {}
    # Add at most one of /metrics/jmx, /metrics/confluent and /metrics/strimzi, because they share names.
    paths: [/metrics, /metrics/kafka-exporter]
  prometheusRule:
    enabled: false # The alerts of deploy/monitoring, for the series of the ServiceMonitor.
    labels: {}

# For a release that Bitnami's chart has installed. See from-bitnami.yaml.
bitnami:
  enabled: false # Use the names, labels and data directory of that chart.
  dynamicQuorum: false # The nodes have controller.quorum.bootstrap.servers, as in its version 32.
