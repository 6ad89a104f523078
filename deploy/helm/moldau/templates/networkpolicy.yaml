{{- with .Values.networkPolicy }}
{{- if .enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "moldau.metadata" (dict "root" $ "name" (include "moldau.fullname" $)) }}
spec:
  podSelector:
    matchLabels: {{- include "moldau.selector" $ | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "moldau.selector" $ | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "moldau.jobSelector" $ | nindent 14 }}
    - ports: [{port: 9092}{{ if $.Values.schemaRegistry.enabled }}, {port: 8081}{{ end }}{{ if $.Values.tables.url }}, {port: 8181}{{ end }}]
      from: {{ toJson .clientsFrom }}
    {{- if .adminFrom }}
    - ports: [{port: 9464}]
      from: {{ toJson .adminFrom }}
    {{- else if and $.Values.metrics.serviceMonitor.enabled (not .extraIngress) }}
    {{- fail "the NetworkPolicy would keep Prometheus from the metrics; add its namespace or its pods to networkPolicy.adminFrom" }}
    {{- end }}
    {{- if $.Values.externalAccess.enabled }}
    - ports: [{port: 9095}]
    {{- end }}
    {{- with .extraIngress }}{{ toYaml . | nindent 4 }}{{ end }}
{{- else if or .clientsFrom .adminFrom .extraIngress }}
{{- fail "the lists of networkPolicy need networkPolicy.enabled" }}
{{- end }}
{{- end }}
