{{- $name := include "moldau.tlsSecret" . }}
{{- if .Values.tls.existingSecret }}
{{- if or .Values.tls.issuerRef .Values.tls.extraNames }}
{{- fail "tls.issuerRef and tls.extraNames have no effect on tls.existingSecret; remove one of them" }}
{{- end }}
{{- else if and $name .Values.tls.issuerRef }}
{{- if and (include "moldau.protocolMap" . | regexMatch "EXTERNAL:.*SSL") (not .Values.externalAccess.host) (not .Values.tls.extraNames) }}
{{- fail "cert-manager must know the outside names of the brokers; set externalAccess.host or tls.extraNames" }}
{{- end }}
{{- $hosts := include "moldau.certificateHosts" . | fromYaml }}
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "moldau.metadata" (dict "root" . "name" (include "moldau.fullname" .)) }}
spec:
  secretName: {{ $name }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  commonName: {{ include "moldau.fullname" . }}
  dnsNames: {{- toYaml $hosts.names | nindent 4 }}
  {{- with $hosts.addresses }}
  ipAddresses: {{- toYaml . | nindent 4 }}
  {{- end }}
  usages: [digital signature, key encipherment, server auth, client auth]
{{- else if $name }}
# Clients trust this authority, so it remains after "helm uninstall".
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
{{ include "moldau.metadata" (dict "root" . "name" $name "annotations" (dict "helm.sh/resource-policy" "keep")) }}
data: {{- include "moldau.certificateData" . | nindent 2 }}
{{- end }}
