{{- $name := include "moldau.passwordSecret" . }}
{{- if and $name (not .Values.sasl.existingSecret) }}
{{- $installed := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- /* An upgrade may add, remove or reorder users. Each remaining user keeps the same password. */}}
{{- $installedPasswords := get $installed "client-passwords" | b64dec | splitList "," }}
{{- $byUser := dict }}
{{- range $i, $user := get $installed "client-users" | b64dec | splitList "," }}
{{- $_ := set $byUser $user (index $installedPasswords $i) }}
{{- end }}
{{- $generated := list }}
{{- range .Values.sasl.client.users }}
{{- $generated = append $generated (get $byUser . | default (randAlphaNum 24)) }}
{{- end }}
{{- $passwords := .Values.sasl.client.passwords | default $generated | join "," }}
{{- if ne (len (regexSplit "[,; ]" $passwords -1)) (len .Values.sasl.client.users) }}
{{- fail "sasl.client.passwords must have one password for each user, without commas, semicolons and spaces" }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "moldau.metadata" . | nindent 2 }}
  annotations:
    # The volumes remain after "helm uninstall", and they contain users with these passwords.
    helm.sh/resource-policy: keep
data:
  client-users: {{ join "," .Values.sasl.client.users | b64enc | quote }}
  client-passwords: {{ b64enc $passwords | quote }}
  {{- range $key, $given := dict "inter-broker-password" .Values.sasl.interbroker.password "controller-password" .Values.sasl.controller.password }}
  {{ $key }}: {{ coalesce $given (get $installed $key | b64dec) (randAlphaNum 24) | b64enc | quote }}
  {{- end }}
{{- end }}
