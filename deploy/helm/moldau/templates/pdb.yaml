{{- if .Values.controller.pdb.create }}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "moldau.metadata" (dict "root" . "name" (include "moldau.fullname" .)) }}
spec:
  maxUnavailable: {{ .Values.controller.pdb.maxUnavailable }}
  selector:
    matchLabels: {{- include "moldau.selector" . | nindent 6 }}
{{- end }}
