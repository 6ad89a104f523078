{{- $monitor := .Values.metrics.serviceMonitor }}
{{- if $monitor.enabled }}
{{- $name := include "moldau.fullname" . }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  {{- include "moldau.metadata" . | nindent 2 }}
    {{- with $monitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "moldau.selector" . | nindent 6 }}
  endpoints:
    {{- range $monitor.paths }}
    - port: http-admin
      path: {{ . }}
      interval: {{ $monitor.interval }}
      relabelings:
        # Without this label, the series "up" of the paths would collide.
        - {targetLabel: metrics_path, replacement: {{ . }}}
        # The public dashboards of Strimzi and Grafana select series by these labels.
        - {targetLabel: kubernetes_pod_name, sourceLabels: [__meta_kubernetes_pod_name]}
        - {targetLabel: strimzi_io_cluster, replacement: {{ $name }}}
        - {targetLabel: strimzi_io_name, replacement: {{ $name }}-kafka}
        - {targetLabel: kafka_cluster, replacement: {{ $name }}}
    {{- end }}
{{- end }}
