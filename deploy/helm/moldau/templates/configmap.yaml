{{- $name := include "moldau.fullname" . }}
{{- $nodes := int .Values.controller.replicaCount }}
{{- with lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- if ne (int .data.replicaCount) $nodes }}
{{- fail (printf "controller.replicaCount must stay %s, because the list of voters cannot change; broker.replicaCount adds brokers" .data.replicaCount) }}
{{- end }}
{{- end }}
{{- $voters := list }}
{{- range until $nodes }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $name . (include "moldau.podDomain" $)) }}
{{- end }}
{{- $replicas := min $nodes 3 }}
{{- $minInSync := max 1 (sub $replicas 1) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "moldau.metadata" . | nindent 2 }}
data:
  replicaCount: {{ quote $nodes }}
  # For "moldau cluster" in the pods.
  client.properties: |
    security.protocol={{ .Values.listeners.interbroker.protocol }}
    sasl.mechanism={{ get .Values.overrideConfiguration "sasl.mechanism.inter.broker.protocol" | default "SCRAM-SHA-512" }}
    {{- if contains "SSL" .Values.listeners.interbroker.protocol }}
    ssl.keystore.location=/etc/kafka/secrets
    ssl.truststore.location=/etc/kafka/secrets/ca.crt
    {{- end }}
  server.properties: |
    process.roles=broker,controller
    controller.quorum.voters={{ join "," $voters }}
    listeners=CLIENT://:9092,CONTROLLER://:9093,INTERNAL://:9094
    listener.security.protocol.map={{ include "moldau.protocolMap" . }}
    controller.listener.names=CONTROLLER
    inter.broker.listener.name=INTERNAL
    {{- if .Values.schemaRegistry.enabled }}
    moldau.registry.listener=:8081
    {{- end }}
    {{- if or .Values.remote.url .Values.backup.enabled .Values.backup.restoreCut }}
    moldau.remote.url={{ required "a backup needs remote.url" .Values.remote.url }}
      {{- if .Values.remote.existingKeySecret }}{{ contains "?" .Values.remote.url | ternary "&" "?" }}key-file=/etc/moldau/remote-key/backup.key{{ end }}
    moldau.backup.enable={{ .Values.backup.enabled }}
    {{- end }}
    moldau.admin.listener=:9464
    moldau.admin.hosts={{ $name }}.{{ .Release.Namespace }},{{ $name }}-headless.{{ .Release.Namespace }},*.{{ $name }}-headless.{{ .Release.Namespace }},*.svc.{{ .Values.clusterDomain }}
    log.dirs=/var/lib/kafka/data/moldau
    default.replication.factor={{ $replicas }}
    min.insync.replicas={{ $minInSync }}
    offsets.topic.replication.factor={{ $replicas }}
    transaction.state.log.replication.factor={{ $replicas }}
    transaction.state.log.min.isr={{ $minInSync }}
    share.coordinator.state.topic.replication.factor={{ $replicas }}
    share.coordinator.state.topic.min.isr={{ $minInSync }}
    {{- if include "moldau.tlsSecret" . }}
    ssl.keystore.location=/etc/kafka/secrets
    ssl.truststore.location=/etc/kafka/secrets/ca.crt
    {{- end }}
    {{- with .Values.listeners }}
    {{- if contains "SSL" .client.protocol }}
    listener.name.client.ssl.client.auth={{ .client.sslClientAuth }}
    {{- else if ne .client.sslClientAuth "none" }}
    {{- fail "listeners.client.sslClientAuth needs the protocol SSL or SASL_SSL" }}
    {{- end }}
    {{- if ne .client.sslClientAuth "required" }}
    moldau.console.listener=CLIENT
    {{- end }}
    {{- if eq .interbroker.protocol "SSL" }}
    listener.name.internal.ssl.client.auth=required
    {{- end }}
    {{- if eq .controller.protocol "SSL" }}
    listener.name.controller.ssl.client.auth=required
    {{- end }}
    {{- end }}
    {{- range $key, $value := .Values.overrideConfiguration }}
    {{- if and (kindIs "float64" $value) (gt $value 9007199254740991.0) }}
    {{- fail (printf "overrideConfiguration: put the value of %s in quotes, because Helm rounds such a large number" $key) }}
    {{- end }}
    {{- if and (not (kindIs "string" $value)) (regexMatch "(password|secret|secret.key)$" $key) }}
    {{- fail (printf "overrideConfiguration: put the value of %s in quotes, because YAML changes texts such as 007 and no" $key) }}
    {{- end }}
    {{- /* toJson writes large numbers without an exponent. */}}
    {{ $key }}={{ kindIs "string" $value | ternary $value (toJson $value) | replace "\\" "\\\\" | replace "\n" "\\n" }}
    {{- end }}
