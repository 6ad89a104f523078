{{- /* An upgrade with fewer brokers fails before it changes anything, unless these brokers are empty. */}}
{{- $name := include "moldau.fullname" . }}
{{- $installed := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace (print $name "-broker")) | int }}
{{- if lt (int .Values.broker.replicaCount) $installed }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-down
  {{- include "moldau.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    # A job that has failed stays, because its log names the partitions.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "moldau.podSecurity" . | nindent 6 }}
      {{- range $key, $value := pick .Values.controller "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $key }}: {{- toYaml $value | nindent 8 }}
      {{- end }}
      {{- end }}
      containers:
        - name: may-stop
          {{- include "moldau.image" . | nindent 10 }}
          command:
            - moldau
            - cluster
            - may-stop
            - --for-good
            {{- range untilStep (int .Values.broker.replicaCount) $installed 1 }}
            - "10{{ . }}"
            {{- end }}
            {{- include "moldau.clientFlags" . | nindent 12 }}
          {{- with include "moldau.clientEnv" . }}
          env: {{- . | nindent 12 }}
          {{- end }}
          resources: {{- toYaml .Values.controller.resources | nindent 12 }}
          {{- include "moldau.containerSecurity" . | nindent 10 }}
          volumeMounts:
            - {name: config, mountPath: /mnt/shared/config, readOnly: true}
            {{- if include "moldau.tlsSecret" . }}
            - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        {{- with include "moldau.tlsSecret" . }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
{{- end }}
