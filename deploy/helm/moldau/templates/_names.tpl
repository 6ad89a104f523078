{{/* The names and labels of objects. With bitnami.enabled, those that cannot change are as in Bitnami's chart. */}}

{{- define "moldau.app" -}}
{{ ternary "kafka" "moldau" .Values.bitnami.enabled }}
{{- end -}}

{{/* The limit leaves room for the suffixes that the chart and Kubernetes add to the name. */}}
{{- define "moldau.fullname" -}}
{{- $app := include "moldau.app" . -}}
{{- $name := contains $app .Release.Name | ternary .Release.Name (print .Release.Name "-" $app) -}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* The labels that select the pods of all nodes, and no pod of a job. */}}
{{- define "moldau.selector" -}}
app.kubernetes.io/name: {{ include "moldau.app" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- if .Values.bitnami.enabled }}
app.kubernetes.io/part-of: kafka
{{- end }}
{{- end -}}

{{- define "moldau.jobSelector" -}}
app.kubernetes.io/name: moldau-job
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The metadata of an object. The argument has "root" and "name", and may have "labels", "annotations" and "clusterWide". */}}
{{- define "moldau.metadata" -}}
{{- $own := include "moldau.selector" .root | fromYaml -}}
metadata:
  name: {{ .name | quote }}
  {{- if not .clusterWide }}
  namespace: {{ .root.Release.Namespace | quote }}
  {{- end }}
  labels: {{- merge $own (dict "app.kubernetes.io/managed-by" .root.Release.Service) (.labels | default dict) .root.Values.commonLabels | toYaml | nindent 4 }}
  {{- with merge dict (.annotations | default dict) .root.Values.commonAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end -}}

{{/*
The two sets of nodes, "controller" and "broker", as YAML. Each has the values of its pods, and:
  name      of the StatefulSet
  selector  of its pods
  service   the headless Service, which gives each pod the DNS name POD.DOMAIN
  idPrefix  what stands before the number of a pod in its node id
  pods      the name, id and host of each pod
*/}}
{{- define "moldau.sets" -}}
{{- $name := include "moldau.fullname" . }}
{{- $bitnami := .Values.bitnami.enabled }}
{{- $sets := dict }}
{{- range $role := list "controller" "broker" }}
  {{- $isBroker := eq $role "broker" }}
  {{- $set := deepCopy $.Values.controller }}
  {{- $selector := include "moldau.selector" $ | fromYaml }}
  {{- if $isBroker }}
    {{- range $key, $value := $.Values.broker }}
      {{- $_ := set $set $key $value }}
    {{- end }}
    {{- /* The templates need all keys of these two, so the missing ones come from the controllers. */}}
    {{- range $key := list "persistence" "podSecurityContext" }}
      {{- $_ := set $set $key (mergeOverwrite (deepCopy (get $.Values.controller $key)) (get $set $key)) }}
    {{- end }}
  {{- end }}
  {{- if or $isBroker $bitnami }}
    {{- $_ := set $selector "app.kubernetes.io/component" (ternary "broker" "controller-eligible" $isBroker) }}
  {{- end }}
  {{- $setName := or $isBroker $bitnami | ternary (print $name "-" $role) $name }}
  {{- $service := print (ternary $setName $name $bitnami) "-headless" }}
  {{- $domain := printf "%s.%s.svc.%s" $service $.Release.Namespace $.Values.clusterDomain }}
  {{- $idPrefix := ternary "10" "" $isBroker }}
  {{- $pods := list }}
  {{- range until (int $set.replicaCount) }}
    {{- $pod := printf "%s-%d" $setName . }}
    {{- $pods = append $pods (dict "name" $pod "id" (printf "%s%d" $idPrefix .) "host" (print $pod "." $domain)) }}
  {{- end }}
  {{- $_ := set $sets $role (merge (dict "role" $role "name" $setName "selector" $selector "service" $service "domain" $domain "idPrefix" $idPrefix "pods" $pods) $set) }}
{{- end }}
{{- toYaml $sets }}
{{- end -}}

{{/* The listeners as YAML, by their names in the settings. */}}
{{- define "moldau.listeners" -}}
{{- with .Values.listeners -}}
CLIENT: {{ toJson .client }}
INTERNAL: {{ toJson .interbroker }}
CONTROLLER: {{ toJson .controller }}
{{- if $.Values.externalAccess.enabled }}
EXTERNAL: {{ toJson .external }}
{{- end }}
{{- end -}}
{{- end -}}

{{- define "moldau.protocolMap" -}}
{{- with .Values.listeners -}}
CLIENT:{{ .client.protocol }},INTERNAL:{{ .interbroker.protocol }},CONTROLLER:{{ .controller.protocol }}
{{- if $.Values.externalAccess.enabled }},EXTERNAL:{{ .external.protocol }}{{ end }}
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
{{ .Values.tls.existingSecret | default (print (include "moldau.fullname" .) (empty .Values.tls.issuerRef | ternary "-tls" "-certificate")) }}
{{- end -}}
{{- end -}}

{{/* It is not empty if the pods ask Kubernetes about themselves before they start. */}}
{{- define "moldau.asksKubernetes" -}}
{{- if or .Values.externalAccess.enabled .Values.rack.nodeLabel }}true{{ end }}
{{- end -}}

{{/* The label "job" of the cluster's metrics. The alerts need one for each cluster. */}}
{{- define "moldau.metricsJob" -}}
{{ .Release.Namespace }}/{{ include "moldau.fullname" . }}
{{- end -}}
