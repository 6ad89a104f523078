{{/* The limit leaves room for the suffixes that the chart and Kubernetes add to the name. */}}
{{- define "moldau.fullname" -}}
{{- $name := contains "moldau" .Release.Name | ternary .Release.Name (print .Release.Name "-moldau") -}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "moldau.selector" -}}
app.kubernetes.io/name: moldau
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The namespace and the labels of every object. */}}
{{- define "moldau.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "moldau.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* Each pod has the DNS name POD.DOMAIN. */}}
{{- define "moldau.podDomain" -}}
{{ include "moldau.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "moldau.protocolMap" -}}
{{- with .Values.listeners -}}
CLIENT:{{ .client.protocol }},INTERNAL:{{ .interbroker.protocol }},CONTROLLER:{{ .controller.protocol }}
{{- end -}}
{{- end -}}

{{/* The name of the Secret with the passwords. It is empty if no listener uses SASL. */}}
{{- define "moldau.passwordSecret" -}}
{{- if include "moldau.protocolMap" . | contains "SASL" -}}
{{ .Values.sasl.existingSecret | default (print (include "moldau.fullname" .) "-user-passwords") }}
{{- end -}}
{{- end -}}

{{/* The name of the Secret with the certificate. It is empty if no listener uses TLS. */}}
{{- define "moldau.tlsSecret" -}}
{{- if include "moldau.protocolMap" . | contains "SSL" -}}
{{ .Values.tls.existingSecret | default (print (include "moldau.fullname" .) "-tls") }}
{{- end -}}
{{- end -}}

{{- define "moldau.image" -}}
{{- with .Values.image -}}
image: {{ list .registry .repository | compact | join "/" }}:{{ .tag | default $.Chart.AppVersion }}
imagePullPolicy: {{ .pullPolicy }}
{{- end -}}
{{- end -}}

{{- define "moldau.podSecurity" -}}
{{- if .Values.controller.podSecurityContext.enabled -}}
securityContext: {{- omit .Values.controller.podSecurityContext "enabled" | toYaml | nindent 2 }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end -}}

{{- define "moldau.containerSecurity" -}}
securityContext:
  runAsNonRoot: true
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
{{- end -}}

{{/* The flags with which "moldau cluster" connects as a node, as a YAML list. It needs moldau.clientEnv. */}}
{{- define "moldau.clientFlags" -}}
{{- $servers := list }}
{{- range until (int .Values.controller.replicaCount) }}
{{- $servers = append $servers (printf "%s-%d.%s:9094" (include "moldau.fullname" $) . (include "moldau.podDomain" $)) }}
{{- end -}}
- --bootstrap-server={{ join "," $servers }}
- --command-config=/mnt/shared/config/client.properties
{{- if contains "SASL" .Values.listeners.interbroker.protocol }}
- {{ print "--user=" .Values.sasl.interbroker.user | quote }}
{{- end }}
{{- end -}}

{{- define "moldau.clientEnv" -}}
{{- if contains "SASL" .Values.listeners.interbroker.protocol -}}
- name: MOLDAU_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ include "moldau.passwordSecret" . | quote }}, key: inter-broker-password}}
{{- end -}}
{{- end -}}
