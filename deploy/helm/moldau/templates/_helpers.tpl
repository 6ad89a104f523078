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
