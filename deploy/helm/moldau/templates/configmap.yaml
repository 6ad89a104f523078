apiVersion: v1
kind: ConfigMap
{{ include "moldau.metadata" (dict "root" . "name" (include "moldau.fullname" .)) }}
data:
  # The revision whose objects are installed. Helm calls it failed if a later hook has failed.
  revision: {{ quote .Release.Revision }}
  replicaCount: {{ quote .Values.controller.replicaCount }}
  # For Moldau's commands in the pods.
  client.properties: |
    security.protocol={{ .Values.listeners.interbroker.protocol }}
    sasl.mechanism={{ get .Values.overrideConfiguration "sasl.mechanism.inter.broker.protocol" | default "SCRAM-SHA-512" }}
    {{- if contains "SSL" .Values.listeners.interbroker.protocol }}
    ssl.keystore.location=/etc/kafka/secrets
    ssl.truststore.location=/etc/kafka/secrets/ca.crt
    {{- end }}
  # The next upgrade compares its settings with these. The pods have their own copy.
  server.properties: {{- include "moldau.settings" . | toYaml | nindent 4 }}
