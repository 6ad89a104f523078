{{- $name := include "moldau.fullname" . }}
{{- $job := include "moldau.metricsJob" . }}
{{- $monitor := .Values.metrics.serviceMonitor }}
{{- if $monitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "moldau.metadata" (dict "root" . "name" $name "labels" $monitor.labels) }}
spec:
  selector:
    matchLabels: {{- include "moldau.selector" . | nindent 6 }}
  endpoints:
    {{- range $monitor.paths }}
    - port: http-admin
      path: {{ . }}
      interval: {{ $monitor.interval }}
      relabelings:
        - {targetLabel: job, replacement: {{ quote $job }}}
        # Without this label, the series "up" of the paths would collide.
        - {targetLabel: metrics_path, replacement: {{ . }}}
        # The public dashboards of Strimzi and Grafana select series by these labels.
        - {targetLabel: kubernetes_pod_name, sourceLabels: [__meta_kubernetes_pod_name]}
        - {targetLabel: strimzi_io_cluster, replacement: {{ $name }}}
        - {targetLabel: strimzi_io_name, replacement: {{ $name }}-kafka}
        - {targetLabel: kafka_cluster, replacement: {{ $name }}}
    {{- end }}
{{- end }}
{{- if .Values.metrics.prometheusRule.enabled }}
{{- if not $monitor.enabled }}
{{- fail "metrics.prometheusRule needs metrics.serviceMonitor.enabled" }}
{{- end }}
{{- /* Each expression gets the job of this release, so that two releases do not raise each alert twice. */}}
{{- $alerts := .Files.Get "files/alerts.yml" | fromYaml }}
{{- if not $alerts.groups }}
{{- fail "files/alerts.yml has no alerts, because this clone has no symbolic links; copy deploy/monitoring/alerts.yml over it" }}
{{- end }}
{{- range $alerts.groups }}
{{- range .rules }}
{{- $scoped := regexReplaceAll "\\bmoldau_\\w+" .expr (printf "${0}{job=%q}" $job) | replace "}{" "," }}
{{- $_ := set . "expr" $scoped }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "moldau.metadata" (dict "root" . "name" $name "labels" .Values.metrics.prometheusRule.labels) }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}
