{{- $name := include "moldau.tlsSecret" . }}
{{- if and $name (not .Values.tls.existingSecret) }}
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}
  {{- include "moldau.metadata" . | nindent 2 }}
data:
  {{- with lookup "v1" "Secret" .Release.Namespace $name }}
  {{- toYaml .data | nindent 2 }}
  {{- else }}
  {{- $service := include "moldau.fullname" . }}
  {{- $inNamespace := print $service "." .Release.Namespace }}
  {{- $hosts := list "localhost" $service $inNamespace (print $inNamespace ".svc") (print $inNamespace ".svc." .Values.clusterDomain) (print "*." (include "moldau.podDomain" .)) }}
  {{- $authority := genCA (print $service "-ca") 3650 }}
  {{- $certificate := genSignedCert $service nil $hosts 3650 $authority }}
  ca.crt: {{ b64enc $authority.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
  {{- end }}
{{- end }}
