{{/* The data of the Secret with the passwords. What is not given stays as it is installed, or is generated. */}}
{{- define "moldau.passwordData" -}}
{{- $installed := (lookup "v1" "Secret" .Release.Namespace (include "moldau.passwordSecret" .)).data | default dict }}
{{- $users := .Values.sasl.client.users }}
{{- /* An upgrade may add, remove or reorder users. Each remaining user keeps the same password. */}}
{{- $installedPasswords := get $installed "client-passwords" | b64dec | splitList "," | compact }}
{{- /* Bitnami's Secret does not name the users. */}}
{{- $installedUsers := get $installed "client-users" | b64dec | splitList "," | compact | default $users }}
{{- $byUser := dict }}
{{- if and $installedPasswords (ne (len $installedPasswords) (len $installedUsers)) }}
{{- fail (printf "the installed Secret has %d client passwords; list their users in sasl.client.users, in the same order" (len $installedPasswords)) }}
{{- end }}
{{- range $i, $password := $installedPasswords }}
{{- $_ := set $byUser (index $installedUsers $i) $password }}
{{- end }}
{{- $generated := list }}
{{- range $users }}
{{- $generated = append $generated (get $byUser . | default (randAlphaNum 24)) }}
{{- end }}
{{- $passwords := .Values.sasl.client.passwords | default $generated | join "," }}
{{- if ne (len (regexSplit "[,; ]" $passwords -1)) (len $users) }}
{{- fail "sasl.client.passwords must have one password for each user, without commas, semicolons and spaces" }}
{{- end }}
{{- $data := dict "client-users" (join "," $users | b64enc) "client-passwords" (b64enc $passwords) }}
{{- range $key, $given := dict "inter-broker-password" .Values.sasl.interbroker.password "controller-password" .Values.sasl.controller.password }}
{{- $_ := set $data $key (coalesce $given (get $installed $key | b64dec) (randAlphaNum 24) | b64enc) }}
{{- end }}
{{- merge $data $installed | toYaml }}
{{- end -}}

{{/* The "names" and "addresses" for which the certificate is valid, as YAML. */}}
{{- define "moldau.certificateHosts" -}}
{{- $sets := include "moldau.sets" . | fromYaml }}
{{- $service := include "moldau.fullname" . }}
{{- $inNamespace := print $service "." .Release.Namespace }}
{{- $hosts := list "localhost" $service $inNamespace (print $inNamespace ".svc") (print $inNamespace ".svc." .Values.clusterDomain) }}
{{- $hosts = concat $hosts (list (print "*." $sets.controller.domain) (print "*." $sets.broker.domain)) .Values.tls.extraNames }}
{{- if and .Values.externalAccess.enabled .Values.externalAccess.host }}
{{- range concat $sets.controller.pods $sets.broker.pods }}
{{- $hosts = append $hosts ($.Values.externalAccess.host | replace "{pod}" .name | replace "{id}" .id) }}
{{- end }}
{{- end }}
{{- $found := dict "names" list "addresses" list }}
{{- range uniq $hosts }}
{{- $kind := regexMatch "^[0-9.]+$|:" . | ternary "addresses" "names" }}
{{- $_ := set $found $kind (append (get $found $kind) .) }}
{{- end }}
{{- toYaml $found }}
{{- end -}}

{{/* The data of the Secret with a generated certificate. The authority stays, and signs again if the hosts change. */}}
{{- define "moldau.certificateData" -}}
{{- $name := include "moldau.fullname" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace (print $name "-tls")).data | default dict }}
{{- $hosts := include "moldau.certificateHosts" . }}
{{- if not $data }}
{{- $authority := genCA (print $name "-ca") 3650 }}
{{- $data = dict "ca.crt" (b64enc $authority.Cert) "ca.key" (b64enc $authority.Key) }}
{{- end }}
{{- if not (hasKey $data "ca.key") }}
  {{- if or .Values.tls.extraNames (include "moldau.protocolMap" . | regexMatch "EXTERNAL:.*SSL") }}
  {{- fail (printf "the Secret %s-tls has no ca.key, so its certificate cannot get more names; use tls.existingSecret" $name) }}
  {{- end }}
{{- else if ne (get $data "hosts" | b64dec) $hosts }}
  {{- $wanted := fromYaml $hosts }}
  {{- $certificate := genSignedCert $name $wanted.addresses $wanted.names 3650 (buildCustomCert (get $data "ca.crt") (get $data "ca.key")) }}
  {{- $data = merge (dict "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key) "hosts" (b64enc $hosts)) $data }}
{{- end }}
{{- toYaml $data }}
{{- end -}}
