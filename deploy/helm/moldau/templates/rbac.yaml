{{- /* The rights of the init container "prepare". No other container gets the token. */}}
{{- if include "moldau.asksKubernetes" . }}
{{- $name := include "moldau.fullname" . }}
{{- $access := .Values.externalAccess }}
{{- $account := .Values.remote.serviceAccountName | default $name }}
{{- $roles := list }}
{{- if $access.enabled }}
{{- $roles = append $roles (dict "kind" "Role" "name" $name "resource" "services") }}
{{- end }}
{{- if or .Values.rack.nodeLabel (and (eq $access.type "NodePort") (not $access.host)) }}
{{- $roles = append $roles (dict "kind" "ClusterRole" "name" (printf "moldau:%s:%s" .Release.Namespace $name) "resource" "nodes" "clusterWide" true) }}
{{- end }}
{{- if not .Values.remote.serviceAccountName }}
apiVersion: v1
kind: ServiceAccount
{{ include "moldau.metadata" (dict "root" . "name" $account) }}
automountServiceAccountToken: false
{{- end }}
{{- range $roles }}
{{- $metadata := include "moldau.metadata" (dict "root" $ "name" .name "clusterWide" .clusterWide) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ .kind }}
{{ $metadata }}
rules: [{apiGroups: [""], resources: [{{ .resource }}], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ .kind }}Binding
{{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ .kind }}, name: {{ quote .name }}}
subjects: [{kind: ServiceAccount, name: {{ quote $account }}, namespace: {{ quote $.Release.Namespace }}}]
{{- end }}
{{- end }}
