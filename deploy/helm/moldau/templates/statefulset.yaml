{{- $name := include "moldau.fullname" . }}
{{- $node := .Values.controller }}
{{- $host := print "$(POD_NAME)." (include "moldau.podDomain" .) }}
{{- $passwords := include "moldau.passwordSecret" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "moldau.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ $node.replicaCount }}
  # The first node cannot become ready alone. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "moldau.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "moldau.selector" . | nindent 8 }}
        {{- with $node.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        # A change of the settings restarts the pods.
        checksum/configuration: {{ include (print .Template.BasePath "/configmap.yaml") . | sha256sum | quote }}
        {{- with $node.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ $node.terminationGracePeriodSeconds }}
      {{- if $node.podSecurityContext.enabled }}
      securityContext: {{- omit $node.podSecurityContext "enabled" | toYaml | nindent 8 }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- range $key, $value := pick $node "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" }}
      {{- if $value }}
      {{ $key }}: {{- toYaml $value | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- if not $node.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "moldau.selector" . | nindent 20 }}
      {{- end }}
      containers:
        - name: kafka
          {{- with .Values.image }}
          image: {{ list .registry .repository | compact | join "/" }}:{{ .tag | default $.Chart.AppVersion }}
          imagePullPolicy: {{ .pullPolicy }}
          {{- end }}
          command: [moldau, serve, --from-environment, --log-format={{ .Values.logFormat }}]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: KAFKA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - name: KAFKA_ADVERTISED_LISTENERS
              value: {{ get .Values.overrideConfiguration "advertised.listeners" | default (printf "CLIENT://%s:9092,CONTROLLER://%s:9093,INTERNAL://%s:9094" $host $host $host) | quote }}
            {{- if contains "SASL" .Values.listeners.client.protocol }}
            - name: KAFKA_CLIENT_USERS
              value: {{ join "," .Values.sasl.client.users | quote }}
            - name: KAFKA_CLIENT_PASSWORDS
              valueFrom: {secretKeyRef: {name: {{ quote $passwords }}, key: client-passwords}}
            {{- end }}
            {{- if contains "SASL" .Values.listeners.interbroker.protocol }}
            - name: KAFKA_INTER_BROKER_USER
              value: {{ quote .Values.sasl.interbroker.user }}
            - name: KAFKA_INTER_BROKER_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ quote $passwords }}, key: inter-broker-password}}
            {{- end }}
            {{- if contains "SASL" .Values.listeners.controller.protocol }}
            - name: KAFKA_CONTROLLER_USER
              value: {{ quote .Values.sasl.controller.user }}
            - name: KAFKA_CONTROLLER_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ quote $passwords }}, key: controller-password}}
            {{- end }}
            {{- with .Values.extraEnvVars }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: interbroker, containerPort: 9094}
            - {name: admin, containerPort: 9464}
            {{- if .Values.schemaRegistry.enabled }}
            - {name: registry, containerPort: 8081}
            {{- end }}
          # /livez also succeeds during a long log recovery, so no startup probe is needed.
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            timeoutSeconds: 5
            failureThreshold: 6
          # After a start, /readyz fails until the node's replicas are in sync again.
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
          resources: {{- toYaml $node.resources | nindent 12 }}
          securityContext:
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: config, mountPath: /mnt/shared/config, readOnly: true}
            {{- if include "moldau.tlsSecret" . }}
            - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        {{- with include "moldau.tlsSecret" . }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
  {{- if not $node.persistence.enabled }}
        - name: data
          emptyDir: {}
  {{- else }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $node.persistence.storageClass }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote $node.persistence.size }}
  {{- end }}
