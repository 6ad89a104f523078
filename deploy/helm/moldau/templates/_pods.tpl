{{/* The parts that the pods of nodes and jobs share. */}}

{{/* The argument has "root" and "resources". */}}
{{- define "moldau.container" -}}
{{- with .root.Values.image -}}
{{- $version := .digest | empty | ternary (print ":" (.tag | default $.root.Chart.AppVersion)) (print "@" .digest) -}}
image: {{ print (list .registry .repository | compact | join "/") $version | quote }}
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
resources: {{- toYaml .resources | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  runAsNonRoot: true
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
{{- end -}}

{{/* The argument has "root" and "set". */}}
{{- define "moldau.podSpec" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- if .set.podSecurityContext.enabled }}
securityContext: {{- omit .set.podSecurityContext "enabled" | toYaml | nindent 2 }}
{{- end }}
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick .set "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{- toYaml $value | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The listeners that a pod advertises inside Kubernetes. The argument has "root" and "set". */}}
{{- define "moldau.advertised" -}}
{{- $host := print "$(POD_NAME)." .set.domain -}}
{{ get .root.Values.overrideConfiguration "advertised.listeners" | default (printf "CLIENT://%s:9092,CONTROLLER://%s:9093,INTERNAL://%s:9094" $host $host $host) }}
{{- end -}}

{{/*
The variables and mounts from which a node reads its settings. The argument has "root", "set" and the
name of the Secret with the "passwords". With "check", the pod only stands in for the set's first pod.
*/}}
{{- define "moldau.nodeInputs" -}}
{{- $values := .root.Values -}}
{{- $listeners := include "moldau.listeners" .root | fromYaml -}}
env:
  {{- if .check }}
  - {name: POD_NAME, value: {{ .set.name }}-0}
  - {name: POD_INDEX, value: "0"}
  {{- else }}
  - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {name: POD_INDEX, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
  {{- end }}
  - {name: KAFKA_NODE_ID, value: "{{ .set.idPrefix }}$(POD_INDEX)"}
  {{- if eq .set.role "broker" }}
  - {name: KAFKA_PROCESS_ROLES, value: broker}
  {{- end }}
  {{- /* With external access, the init container "prepare" writes this setting. */}}
  {{- if or .check (not $listeners.EXTERNAL) }}
  - name: KAFKA_ADVERTISED_LISTENERS
    value: {{ print (include "moldau.advertised" .) (empty $listeners.EXTERNAL | ternary "" ",EXTERNAL://outside.invalid:9095") | quote }}
  {{- end }}
  {{- if print $listeners.CLIENT.protocol (dig "EXTERNAL" "protocol" "" $listeners) | contains "SASL" }}
  {{- /* A pod that returns during an upgrade reads the new passwords, so it needs the new names, too. */}}
  - {name: KAFKA_CLIENT_USERS, valueFrom: {secretKeyRef: {name: {{ quote .passwords }}, key: client-users}}}
  - {name: KAFKA_CLIENT_PASSWORDS, valueFrom: {secretKeyRef: {name: {{ quote .passwords }}, key: client-passwords}}}
  {{- end }}
  {{- if contains "SASL" $listeners.INTERNAL.protocol }}
  - {name: KAFKA_INTER_BROKER_USER, value: {{ quote $values.sasl.interbroker.user }}}
  - {name: KAFKA_INTER_BROKER_PASSWORD, valueFrom: {secretKeyRef: {name: {{ quote .passwords }}, key: inter-broker-password}}}
  - {name: MOLDAU_PASSWORD, valueFrom: {secretKeyRef: {name: {{ quote .passwords }}, key: inter-broker-password}}}
  {{- end }}
  {{- if contains "SASL" $listeners.CONTROLLER.protocol }}
  - {name: KAFKA_CONTROLLER_USER, value: {{ quote $values.sasl.controller.user }}}
  - {name: KAFKA_CONTROLLER_PASSWORD, valueFrom: {secretKeyRef: {name: {{ quote .passwords }}, key: controller-password}}}
  {{- end }}
  {{- with $secret := $values.remote.existingSecret }}
  {{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
  - {name: {{ . }}, valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: {{ . }}}}}
  {{- end }}
  {{- end }}
  {{- if $values.remote.existingCASecret }}
  - {name: AWS_CA_BUNDLE, value: /etc/moldau/remote-ca/ca.crt}
  {{- end }}
  {{- with $values.extraEnvVars }}{{ toYaml . | nindent 2 }}{{ end }}
{{- if or $values.extraEnvVarsCM $values.extraEnvVarsSecret }}
envFrom:
  {{- with $values.extraEnvVarsCM }}
  - configMapRef: {name: {{ quote . }}}
  {{- end }}
  {{- with $values.extraEnvVarsSecret }}
  - secretRef: {name: {{ quote . }}}
  {{- end }}
{{- end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/kafka/data}
  - {name: config, mountPath: /etc/moldau/chart, readOnly: true}
  - {name: {{ or .check (not (include "moldau.asksKubernetes" .root)) | ternary "config" "prepared" }}, mountPath: /mnt/shared/config, readOnly: true}
  {{- if include "moldau.tlsSecret" .root }}
  - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
  {{- end }}
  {{- if $values.remote.existingCASecret }}
  - {name: remote-ca, mountPath: /etc/moldau/remote-ca, readOnly: true}
  {{- end }}
  {{- if $values.remote.existingKeySecret }}
  - {name: remote-key, mountPath: /etc/moldau/remote-key, readOnly: true}
  {{- end }}
  {{- range $source, $_ := $values.mirror.sources }}
  - {name: mirror-{{ $source }}, mountPath: /etc/moldau/mirror/{{ $source }}, readOnly: true}
  {{- end }}
  {{- with $values.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end -}}

{{/* The volume of the certificate, from the name of its Secret. It leaves out the key of the authority. */}}
{{- define "moldau.tlsVolume" -}}
- name: tls
  secret:
    secretName: {{ quote . }}
    items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}, {key: ca.crt, path: ca.crt}]
{{- end -}}

{{/* The volumes of moldau.nodeInputs that the values name. */}}
{{- define "moldau.givenVolumes" -}}
{{- range $volume, $secret := dict "remote-ca" .Values.remote.existingCASecret "remote-key" .Values.remote.existingKeySecret }}
{{- if $secret }}
- {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}}}
{{- end }}
{{- end }}
{{- range $source, $secret := .Values.mirror.sources }}
- {name: mirror-{{ $source }}, secret: {secretName: {{ quote $secret }}}}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* The flags with which Moldau's commands connect as a node, as a YAML list. */}}
{{- define "moldau.clientFlags" -}}
{{- $servers := list }}
{{- range (include "moldau.sets" . | fromYaml).controller.pods }}
{{- $servers = append $servers (print .host ":9094") }}
{{- end -}}
- --bootstrap-server={{ join "," $servers }}
- --command-config=/etc/moldau/chart/client.properties
{{- if contains "SASL" .Values.listeners.interbroker.protocol }}
- {{ print "--user=" .Values.sasl.interbroker.user | quote }}
{{- end }}
{{- end -}}
