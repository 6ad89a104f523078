# Three nodes for "kubectl apply -f", in any namespace of Kubernetes 1.28 or newer. Replace the
# image by one that your cluster can pull. Clients connect to moldau:9092.
#
# There is no encryption and no authentication; the Helm chart has both. So the NetworkPolicy admits
# only clients from the same namespace. The number of replicas must match the list of voters, and
# cannot be changed later.
apiVersion: v1
kind: Service
metadata:
  name: moldau
spec:
  selector: {app: moldau}
  ports:
    - {name: tcp-client, port: 9092, targetPort: client}
---
apiVersion: v1
kind: Service
metadata:
  name: moldau-headless
spec:
  clusterIP: None
  # A node can become ready only after the other nodes have found it.
  publishNotReadyAddresses: true
  selector: {app: moldau}
  ports:
    - {name: tcp-client, port: 9092, targetPort: client}
    - {name: tcp-controller, port: 9093, targetPort: controller}
    - {name: http-admin, port: 9464, targetPort: admin}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: moldau
spec:
  podSelector:
    matchLabels: {app: moldau}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app: moldau}}}]
    - from: [{podSelector: {}}]
      ports: [{port: 9092}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: moldau
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: moldau}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: moldau
spec:
  serviceName: moldau-headless
  replicas: 3
  podManagementPolicy: Parallel # The first node cannot become ready alone.
  selector:
    matchLabels: {app: moldau}
  template:
    metadata:
      labels: {app: moldau}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 300
      securityContext: {runAsUser: 1000, fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: moldau}}}
      containers:
        - name: kafka
          image: moldau:dev
          command: [moldau, serve, --from-environment]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: DOMAIN, value: moldau-headless.$(NAMESPACE).svc.cluster.local}
            - {name: KAFKA_NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: KAFKA_PROCESS_ROLES, value: "broker,controller"}
            - {name: KAFKA_CONTROLLER_QUORUM_VOTERS, value: "0@moldau-0.$(DOMAIN):9093,1@moldau-1.$(DOMAIN):9093,2@moldau-2.$(DOMAIN):9093"}
            - {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}
            - {name: KAFKA_LISTENERS, value: "PLAINTEXT://:9092,CONTROLLER://:9093"}
            - {name: KAFKA_ADVERTISED_LISTENERS, value: "PLAINTEXT://$(POD).$(DOMAIN):9092,CONTROLLER://$(POD).$(DOMAIN):9093"}
            - {name: KAFKA_DEFAULT_REPLICATION_FACTOR, value: "3"}
            - {name: KAFKA_MIN_INSYNC_REPLICAS, value: "2"}
            - {name: KAFKA_LOG_DIRS, value: /var/lib/kafka/data/moldau}
            - {name: MOLDAU_ADMIN_LISTENER, value: ":9464"}
          ports:
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: admin, containerPort: 9464}
          livenessProbe: {httpGet: {path: /livez, port: admin}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: admin}, periodSeconds: 2}
          # The cluster lets one node stop at a time. If this pod's turn does not come, Kubernetes stops it anyway.
          lifecycle:
            preStop:
              exec:
                command: [moldau, cluster, may-stop, --reserve=5m, --wait, --timeout=4m, --bootstrap-server=localhost:9092]
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 2Gi} # It includes the page cache.
          securityContext:
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 8Gi}
