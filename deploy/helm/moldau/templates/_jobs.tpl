{{/*
A job that Helm runs as a hook, up to the containers of its pod. The argument has "root", "name" and "hook",
and may have "weight", "retries" and "annotations" for the pod.
*/}}
{{- define "moldau.job" -}}
{{- $controllers := (include "moldau.sets" .root | fromYaml).controller -}}
{{- /* A job that has failed stays, because its log has the reason. Helm 3.18 and later also print that log. */ -}}
{{- $hook := dict "helm.sh/hook" .hook "helm.sh/hook-weight" (.weight | default "0")
  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" "helm.sh/hook-output-log-policy" "hook-failed" -}}
apiVersion: batch/v1
kind: Job
{{ include "moldau.metadata" (dict "root" .root "name" (print (include "moldau.fullname" .root) "-" .name | trunc 63) "annotations" $hook) }}
spec:
  backoffLimit: {{ .retries | default 0 }}
  {{- if .retries }}
  # The exit code 2 means wrong input, which another try does not mend.
  podFailurePolicy:
    rules: [{action: FailJob, onExitCodes: {operator: In, values: [2]}}]
  {{- end }}
  template:
    metadata:
      labels: {{- merge (include "moldau.jobSelector" .root | fromYaml) .root.Values.commonLabels | toYaml | nindent 8 }}
      {{- with .annotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      {{- include "moldau.podSpec" (dict "root" .root "set" $controllers) | nindent 6 }}
{{- end -}}

{{/* What a job needs. The resources of a node might not fit on a machine beside the nodes. */}}
{{- define "moldau.jobContainer" -}}
{{ include "moldau.container" (dict "root" . "resources" (dict "requests" (dict "cpu" "100m" "memory" "64Mi") "limits" (dict "memory" "512Mi"))) }}
{{- end -}}

{{/*
A job that runs a command of Moldau as a node. The argument is that of moldau.job, with "command" and perhaps
more "env". The text "file" appears in the pod as /etc/moldau/job/file.
*/}}
{{- define "moldau.commandJob" -}}
{{- $protocol := .root.Values.listeners.interbroker.protocol -}}
{{- $env := .env | default list -}}
{{- if contains "SASL" $protocol }}
{{- $password := dict "secretKeyRef" (dict "name" (include "moldau.passwordSecret" .root) "key" "inter-broker-password") }}
{{- $env = append $env (dict "name" "MOLDAU_PASSWORD" "valueFrom" $password) }}
{{- end -}}
{{ include "moldau.job" (empty .file | ternary . (merge (dict "annotations" (dict "file" .file)) .)) }}
      containers:
        - name: {{ .name }}
          {{- include "moldau.jobContainer" .root | nindent 10 }}
          command:
            {{- toYaml .command | nindent 12 }}
            {{- include "moldau.clientFlags" .root | nindent 12 }}
          env: {{- toYaml $env | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/moldau/chart, readOnly: true}
            {{- if contains "SSL" $protocol }}
            - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
            {{- end }}
            {{- if .file }}
            - {name: file, mountPath: /etc/moldau/job, readOnly: true}
            {{- end }}
      volumes:
        - {name: config, configMap: {name: {{ include "moldau.fullname" .root }}}}
        {{- if contains "SSL" $protocol }}
        {{- include "moldau.tlsVolume" (include "moldau.tlsSecret" .root) | nindent 8 }}
        {{- end }}
        {{- if .file }}
        - {name: file, downwardAPI: {items: [{path: file, fieldRef: {fieldPath: "metadata.annotations['file']"}}]}}
        {{- end }}
{{- end -}}
