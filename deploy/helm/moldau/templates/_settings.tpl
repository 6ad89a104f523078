{{/* The server.properties that all nodes share. A later line replaces an earlier one. */}}
{{- define "moldau.settings" -}}
{{- $name := include "moldau.fullname" . }}
{{- $sets := include "moldau.sets" . | fromYaml }}
{{- $listeners := include "moldau.listeners" . | fromYaml }}
{{- $voters := list }}
{{- range $sets.controller.pods }}
{{- $voters = append $voters ($.Values.bitnami.dynamicQuorum | ternary (print .host ":9093") (print .id "@" .host ":9093")) }}
{{- end -}}
process.roles=broker,controller
{{- if .Values.bitnami.dynamicQuorum }}
controller.quorum.bootstrap.servers={{ join "," $voters }}
controller.quorum.auto.join.enable=true
{{- else }}
controller.quorum.voters={{ join "," $voters }}
{{- end }}
listeners=CLIENT://:9092,CONTROLLER://:9093,INTERNAL://:9094{{ if $listeners.EXTERNAL }},EXTERNAL://:9095{{ end }}
listener.security.protocol.map={{ include "moldau.protocolMap" . }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
{{- if .Values.schemaRegistry.enabled }}
moldau.registry.listener=:8081
{{- end }}
{{- with .Values.tables.url }}
moldau.tables.url={{ . }}
moldau.tables.listener=:8181
{{- end }}
{{- if or .Values.remote.url .Values.backup.enabled .Values.backup.restorePoint }}
moldau.remote.url={{ required "a backup needs remote.url" .Values.remote.url }}
  {{- if .Values.remote.existingKeySecret }}{{ contains "?" .Values.remote.url | ternary "&" "?" }}key-file=/etc/moldau/remote-key/backup.key{{ end }}
moldau.backup.enable={{ .Values.backup.enabled }}
{{- if .Values.backup.allowUnencrypted }}
moldau.backup.allow.unencrypted=true
{{- else if and .Values.backup.enabled (not .Values.remote.existingKeySecret) (not (regexMatch "^file:|[?&](key-file|sse)=" .Values.remote.url)) }}
{{- fail "the backup would be unencrypted; for a new bucket, set remote.existingKeySecret, and to go on without a key, set backup.allowUnencrypted" }}
{{- end }}
{{- end }}
{{- with .Values.mirror.sources }}
{{- $sources := list }}
{{- range $source, $_ := . }}{{ $sources = append $sources (printf "%s:/etc/moldau/mirror/%s/client.properties" $source $source) }}{{ end }}
moldau.mirror.sources={{ join "," $sources }}
{{- end }}
moldau.shutdown.delay.ms=2000
moldau.admin.listener=:9464
moldau.admin.hosts={{ $name }}.{{ .Release.Namespace }},
  {{- range list $sets.controller.service $sets.broker.service | uniq }}{{ . }}.{{ $.Release.Namespace }},*.{{ . }}.{{ $.Release.Namespace }},{{ end -}}
  *.svc.{{ .Values.clusterDomain }}
{{- if .Values.bitnami.enabled }}
log.dirs=/var/lib/kafka/data/data
{{- else }}
log.dirs=/var/lib/kafka/data/moldau
{{- end }}
{{- if include "moldau.tlsSecret" . }}
ssl.keystore.location=/etc/kafka/secrets
ssl.truststore.location=/etc/kafka/secrets/ca.crt
{{- end }}
{{- range $listener, $it := $listeners }}
{{- if and $it.sslClientAuth (contains "SSL" $it.protocol) }}
listener.name.{{ lower $listener }}.ssl.client.auth={{ $it.sslClientAuth }}
{{- else if ne ($it.sslClientAuth | default "none") "none" }}
{{- fail (printf "listeners.%s.sslClientAuth needs the protocol SSL or SASL_SSL" (lower $listener)) }}
{{- else if eq $it.protocol "SSL" }}
listener.name.{{ lower $listener }}.ssl.client.auth=required
{{- end }}
{{- end }}
{{- if ne $listeners.CLIENT.sslClientAuth "required" }}
moldau.console.listener=CLIENT
{{- end }}
{{- if .Values.acls.enabled }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users={{ include "moldau.superUsers" . | replace "\\" "\\\\" }}
{{- else if .Values.acls.superUsers }}
{{- fail "acls.superUsers needs acls.enabled" }}
{{- end }}
{{- range $key, $value := .Values.overrideConfiguration }}
{{- if and (kindIs "float64" $value) (gt $value 9007199254740991.0) }}
{{- fail (printf "overrideConfiguration: put the value of %s in quotes, because Helm rounds such a large number" $key) }}
{{- end }}
{{- if and (not (kindIs "string" $value)) (regexMatch "(password|secret|secret.key)$" $key) }}
{{- fail (printf "overrideConfiguration: put the value of %s in quotes, because YAML changes texts such as 007 and no" $key) }}
{{- end }}
{{- /* toJson writes large numbers without an exponent. */}}
{{ $key }}={{ kindIs "string" $value | ternary $value (toJson $value) | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
{{ end -}}

{{- define "moldau.superUsers" -}}
{{- $users := .Values.acls.superUsers }}
{{- if hasKey .Values.overrideConfiguration "super.users" }}
{{- fail "overrideConfiguration: super.users would replace the users of the nodes; use acls.superUsers" }}
{{- end }}
{{- if eq (toString .Values.acls.enabled) "auto" }}
  {{- if not (contains "SASL" .Values.listeners.client.protocol) }}
  {{- fail "listeners.client has no SASL, so the chart cannot choose a super user; set acls.enabled to true or false" }}
  {{- end }}
  {{- $users = append $users (print "User:" (first .Values.sasl.client.users)) }}
{{- end }}
{{- range $listener := list "interbroker" "controller" }}
  {{- $protocol := (get $.Values.listeners $listener).protocol }}
  {{- if contains "SASL" $protocol }}
    {{- $users = append $users (print "User:" (get $.Values.sasl $listener).user) }}
  {{- else if eq $protocol "PLAINTEXT" }}
    {{- fail (printf "acls.enabled needs SASL or SSL in listeners.%s, because the nodes need a name; for a cluster without ACLs, set it to false" $listener) }}
  {{- else if not $.Values.tls.existingSecret }}
    {{- $users = append $users (print "User:CN=" (include "moldau.fullname" $)) }}
  {{- else if not $.Values.acls.superUsers }}
    {{- fail "add the subject of the nodes' certificate to acls.superUsers, such as User:CN=kafka" }}
  {{- end }}
{{- end }}
{{- uniq $users | join ";" }}
{{- end -}}

{{/* It turns the text of a properties file into YAML. It leaves out the lines that continue a value. */}}
{{- define "moldau.parseSettings" -}}
{{- $settings := dict }}
{{- range regexFindAll "(?m)^ *[A-Za-z][\\w.-]* *=.*$" (regexReplaceAll "\\\\\\n" . "") -1 }}
{{- $pair := splitn "=" 2 . }}
{{- $_ := set $settings (trim $pair._0) (trim $pair._1) }}
{{- end }}
{{- toYaml $settings }}
{{- end -}}
