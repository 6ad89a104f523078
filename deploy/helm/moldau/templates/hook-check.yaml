{{- /*
Before an upgrade changes anything, the new image reads the new settings. The objects of the release
are still the old ones then, so the job brings its own Secret.
*/}}
{{- $name := print (include "moldau.fullname" .) "-check" }}
{{- $sets := include "moldau.sets" . | fromYaml }}
{{- $data := dict "server.properties" (include "moldau.settings" . | b64enc) }}
{{- $hasTLS := include "moldau.tlsSecret" . }}
{{- /* Helm stores its hooks, so these are not the real passwords and keys. */}}
{{- $passwords := list }}
{{- range .Values.sasl.client.users }}{{ $passwords = append $passwords "stand-in" }}{{ end }}
{{- $_ := set $data "client-passwords" (join "," $passwords | b64enc) }}
{{- $_ := set $data "client-users" (join "," .Values.sasl.client.users | b64enc) }}
{{- range list "inter-broker-password" "controller-password" }}{{ $_ := set $data . (b64enc "stand-in") }}{{ end }}
{{- if and $hasTLS (not .Values.tls.existingSecret) }}
{{- $hosts := include "moldau.certificateHosts" . | fromYaml }}
{{- $certificate := genSelfSignedCertWithKey "stand-in" $hosts.addresses $hosts.names 3650 (genPrivateKey "ecdsa") }}
{{- $data = merge $data (dict "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key) "ca.crt" (b64enc $certificate.Cert)) }}
{{- end }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: Secret
{{ include "moldau.metadata" (dict "root" . "name" $name "annotations" $hook) }}
data: {{- toYaml $data | nindent 2 }}
---
{{ include "moldau.job" (dict "root" . "name" "check" "hook" "pre-upgrade") }}
      {{- with .Values.remote.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with .Values.initContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        {{- range $set := list $sets.controller $sets.broker }}
        {{- if $set.pods }}
        - name: {{ $set.role }}
          {{- include "moldau.jobContainer" $ | nindent 10 }}
          command: [moldau, serve, --from-environment, --check]
          {{- include "moldau.nodeInputs" (dict "root" $ "set" $set "passwords" ($.Values.sasl.existingSecret | default $name) "check" true) | nindent 10 }}
        {{- end }}
        {{- end }}
      volumes:
        - {name: data, emptyDir: {}}
        - {name: config, secret: {secretName: {{ $name }}, items: [{key: server.properties, path: server.properties}]}}
        {{- if $hasTLS }}{{ include "moldau.tlsVolume" (.Values.tls.existingSecret | default $name) | nindent 8 }}{{ end }}
        {{- include "moldau.givenVolumes" . | nindent 8 }}
