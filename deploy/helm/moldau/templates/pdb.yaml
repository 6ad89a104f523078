{{- if .Values.controller.pdb.create }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "moldau.fullname" . }}
  {{- include "moldau.metadata" . | nindent 2 }}
spec:
  maxUnavailable: {{ .Values.controller.pdb.maxUnavailable }}
  selector:
    matchLabels: {{- include "moldau.selector" . | nindent 6 }}
{{- end }}
