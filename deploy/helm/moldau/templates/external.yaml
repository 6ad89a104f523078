{{- $access := .Values.externalAccess }}
{{- if $access.enabled }}
{{- $sets := include "moldau.sets" . | fromYaml }}
{{- $pods := concat $sets.controller.pods $sets.broker.pods }}
{{- if and $access.nodePorts (lt (len $access.nodePorts) (len $pods)) }}
{{- fail (printf "externalAccess.nodePorts needs a port for each of the %d pods" (len $pods)) }}
{{- end }}
{{- if eq $access.type "NodePort" }}
  {{- if or $access.loadBalancerClass $access.loadBalancerSourceRanges }}
  {{- fail "a NodePort is open to all who reach the machine; remove loadBalancerClass and loadBalancerSourceRanges from externalAccess" }}
  {{- end }}
{{- else if and $access.host (gt (len $pods) 1) (not (contains "{" $access.host)) }}
  {{- fail "each load balancer needs a name of its own; put {id} or {pod} into externalAccess.host" }}
{{- end }}
{{- range $i, $pod := $pods }}
{{- $annotations := toJson $access.annotations | replace "{pod}" .name | replace "{id}" .id | fromJson }}
---
apiVersion: v1
kind: Service
{{ include "moldau.metadata" (dict "root" $ "name" (print .name "-external") "annotations" $annotations) }}
spec:
  {{- range $key, $value := pick $access "type" "externalTrafficPolicy" "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  # A broker leads partitions before its pod counts as ready, and while the pod waits for its turn to stop.
  publishNotReadyAddresses: true
  selector:
    {{- include "moldau.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ .name }}
  ports:
    - name: tcp-kafka
      port: {{ $access.port }}
      targetPort: external
      {{- with $access.nodePorts }}
      nodePort: {{ index . $i }}
      {{- end }}
{{- end }}
{{- end }}
