{{- $wanted := .Values.provisioning }}
{{- if and $wanted.enabled (or $wanted.topics $wanted.users $wanted.acls $wanted.quotas $wanted.delete) }}
{{- if .Values.backup.restorePoint }}
{{- fail "backup.restorePoint needs provisioning.enabled=false, because lists that are older than the backup would delete topics or shorten their retention" }}
{{- end }}
{{- $sasl := .Values.sasl }}
{{- $ownUsers := concat $sasl.client.users (list $sasl.interbroker.user $sasl.controller.user) }}
{{- $users := list }}
{{- $env := list }}
{{- range $i, $user := $wanted.users }}
  {{- if has .name $ownUsers }}
  {{- fail (printf "the user %s is in both provisioning.users and sasl; remove one of the two" .name) }}
  {{- end }}
  {{- $variable := printf "PASSWORD_%d" $i }}
  {{- $users = append $users (dict "name" .name "passwordEnv" $variable) }}
  {{- $env = append $env (dict "name" $variable "valueFrom" (dict "secretKeyRef" .passwordSecret)) }}
{{- end }}
{{- $keep := merge (dict "users" (concat $ownUsers ($wanted.keep.users | default list))) $wanted.keep }}
{{- $file := dict "keep" $keep }}
{{- /* An empty list is left out unless its kind is to be deleted, because a cluster without ACLs cannot list them. */}}
{{- range $kind, $list := dict "topics" $wanted.topics "users" $users "acls" $wanted.acls "quotas" $wanted.quotas }}
{{- if or $list (has $kind $wanted.delete) }}{{ $_ := set $file $kind $list }}{{ end }}
{{- end }}
{{- /* A rollback to this revision takes back who may do what. It leaves the topics alone, because an older list could delete records. */}}
{{- $again := dict "name" "apply-again" "hook" "post-rollback" "file" (omit $file "topics") "delete" (without $wanted.delete "topics" "settings") }}
{{- range $job := list (dict "name" "apply" "hook" "post-install,post-upgrade" "file" $file "delete" $wanted.delete) $again }}
{{- if omit $job.file "keep" }}
{{- $command := list "moldau" "apply" "-f" "/etc/moldau/job/file" }}
{{- with $job.delete }}{{ $command = append $command (print "--delete=" (join "," .)) }}{{ end }}
{{- if $wanted.deleteRecords }}{{ $command = append $command "--apply" }}{{ end }}
{{- /* The command compares passwords by a login, which needs SASL. */}}
{{- if and $users (not (contains "SASL" $.Values.listeners.interbroker.protocol)) }}{{ $command = append $command "--set-passwords" }}{{ end }}
{{- /* The retries cover the first start of the brokers, and a pod that restarts. */}}
---
{{ include "moldau.commandJob" (dict "root" $ "name" $job.name "hook" $job.hook "retries" 4 "command" $command "env" $env "file" (toJson $job.file)) }}
{{- end }}
{{- end }}
{{- end }}
