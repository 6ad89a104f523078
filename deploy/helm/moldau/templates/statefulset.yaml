{{- $name := include "moldau.fullname" . }}
{{- $node := .Values.controller }}
{{- $host := print "$(POD_NAME)." (include "moldau.podDomain" .) }}
{{- $passwords := include "moldau.passwordSecret" . }}
{{- $remoteSecrets := dict "remote-ca" .Values.remote.existingCASecret "remote-key" .Values.remote.existingKeySecret }}
{{- $brokers := until (int $node.replicaCount) }}
{{- range until (int .Values.broker.replicaCount) }}
{{- $brokers = append $brokers (print "10" .) }}
{{- end }}
{{- /* The second set has the nodes that are only brokers. */}}
{{- range $isBroker := list false true }}
{{- if or (not $isBroker) $.Values.broker.replicaCount }}
{{- with $ }}
{{- if $isBroker }}
---
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}{{ if $isBroker }}-broker{{ end }}
  {{- include "moldau.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ ternary .Values.broker.replicaCount $node.replicaCount $isBroker }}
  # The first node cannot become ready alone. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "moldau.selector" . | nindent 6 }}
      {{- if $isBroker }}
      app.kubernetes.io/component: broker
      {{- end }}
  template:
    metadata:
      labels:
        {{- include "moldau.selector" . | nindent 8 }}
        {{- if $isBroker }}
        app.kubernetes.io/component: broker
        {{- end }}
        {{- with $node.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        # A change of the settings restarts the pods.
        checksum/configuration: {{ include (print .Template.BasePath "/configmap.yaml") . | sha256sum | quote }}
        {{- with $node.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      automountServiceAccountToken: false
      {{- with .Values.remote.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ $node.terminationGracePeriodSeconds }}
      {{- include "moldau.podSecurity" . | nindent 6 }}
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
          {{- include "moldau.image" . | nindent 10 }}
          command: [moldau, serve, --from-environment, --log-format={{ .Values.logFormat }}]
          env:{{ if .Values.backup.restoreCut }} &env{{ end }}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: {{ ternary "POD_INDEX" "KAFKA_NODE_ID" $isBroker }}
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            {{- if $isBroker }}
            - {name: KAFKA_NODE_ID, value: "10$(POD_INDEX)"}
            - {name: KAFKA_PROCESS_ROLES, value: broker}
            {{- end }}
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
            {{- with include "moldau.clientEnv" . }}{{ nindent 12 . }}{{ end }}
            {{- with $secret := .Values.remote.existingSecret }}
            {{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
            - name: {{ . }}
              valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: {{ . }}}}
            {{- end }}
            {{- end }}
            {{- if .Values.remote.existingCASecret }}
            - {name: AWS_CA_BUNDLE, value: /etc/moldau/remote-ca/ca.crt}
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
          {{- if ge (int $node.replicaCount) 3 }}
          # A pod waits with its stop while the others cannot do without it. Kubernetes stops it anyway afterwards.
          lifecycle:
            preStop:
              exec:
                command:
                  - moldau
                  - cluster
                  - may-stop
                  - --wait
                  - --timeout={{ div $node.terminationGracePeriodSeconds 2 }}s
                  {{- include "moldau.clientFlags" . | nindent 18 }}
          {{- end }}
          resources: {{- toYaml $node.resources | nindent 12 }}
          {{- include "moldau.containerSecurity" . | nindent 10 }}
          volumeMounts:{{ if .Values.backup.restoreCut }} &mounts{{ end }}
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: config, mountPath: /mnt/shared/config, readOnly: true}
            {{- if include "moldau.tlsSecret" . }}
            - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
            {{- end }}
            {{- range $volume, $secret := $remoteSecrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/moldau/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
      {{- if .Values.backup.restoreCut }}
      initContainers:
        - name: restore
          {{- include "moldau.image" . | nindent 10 }}
          command: [moldau, restore, --from-environment, --if-empty, --brokers, {{ join "," $brokers | quote }}, --apply, --cut, {{ quote .Values.backup.restoreCut }}]
          env: *env
          resources: {{- toYaml $node.resources | nindent 12 }}
          {{- include "moldau.containerSecurity" . | nindent 10 }}
          volumeMounts: *mounts
      {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        {{- with include "moldau.tlsSecret" . }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- range $volume, $secret := $remoteSecrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret: {secretName: {{ quote $secret }}}
        {{- end }}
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
{{- end }}
{{- end }}
{{- end }}
