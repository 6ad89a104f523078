{{- $name := include "moldau.passwordSecret" . }}
{{- if and $name (not .Values.sasl.existingSecret) }}
# The volumes remain after "helm uninstall", and they contain users with these passwords. So this Secret remains, too.
apiVersion: v1
kind: Secret
{{ include "moldau.metadata" (dict "root" . "name" $name "annotations" (dict "helm.sh/resource-policy" "keep")) }}
data: {{- include "moldau.passwordData" . | nindent 2 }}
{{- end }}
