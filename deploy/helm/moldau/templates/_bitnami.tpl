{{/*
The settings of the controllers that Bitnami's chart has installed, as YAML. It fails if the new settings
would drop one of them, because a default such as that of log.retention.hours may delete records.
The argument has "root", "sets" and the "new" settings.
*/}}
{{- define "moldau.bitnamiSettings" -}}
{{- $namespace := .root.Release.Namespace }}
{{- /* The chart sets these in its own way. */}}
{{- $replaced := "^(node\\.id|logs?\\.dirs?|advertised\\.listeners|controller\\.quorum\\..*|ssl\\.(key|trust)store\\..*|ssl\\.key\\.password|.*\\.sasl\\.jaas\\.config|listener\\.name\\.controller\\.sasl\\.enabled\\.mechanisms)$" }}
{{- $found := dict }}
{{- range $set := list .sets.broker .sets.controller }}
  {{- $found = lookup "v1" "ConfigMap" $namespace (print $set.name "-configuration") | dig "data" "server.properties" "" | include "moldau.parseSettings" | fromYaml }}
  {{- $missing := list }}
  {{- range $key, $value := $found }}
    {{- $isAgreed := regexMatch "^(sasl\\.mechanism\\.|inter\\.broker\\.listener\\.name|controller\\.listener\\.names)" $key }}
    {{- if and (not (regexMatch $replaced $key)) (or (not (hasKey $.new $key)) (and $isAgreed (ne $value (get $.new $key)))) }}
    {{- $missing = append $missing (printf "%s: %q" $key $value) }}
    {{- end }}
  {{- end }}
  {{- with $missing }}
  {{- fail (printf "%s has settings that these values lack; add them to overrideConfiguration:\n  %s" $set.name (join "\n  " .)) }}
  {{- end }}
  {{- $running := lookup "apps/v1" "StatefulSet" $namespace $set.name }}
  {{- if and $running (not $found) }}
  {{- fail (printf "the chart cannot compare the settings of %s, because the ConfigMap %[1]s-configuration is missing; put their server.properties there" $set.name) }}
  {{- end }}
  {{- if gt (dig "spec" "replicas" 0 $running | int) (len $set.pods) }}
  {{- fail (printf "%s has %v pods; set %s.replicaCount to that" $set.name $running.spec.replicas $set.role) }}
  {{- end }}
  {{- range dig "spec" "template" "spec" "initContainers" list $running }}
    {{- range .env }}
      {{- if and (eq .name "KAFKA_MIN_ID") (ne (int .value) (print $set.idPrefix "0" | int)) }}
      {{- fail (printf "the node ids of %s begin with %s, and this chart knows only 0 for controllers and 100 for brokers" $set.name .value) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $found }}
  {{- if not (get $found "process.roles" | contains "broker") }}
  {{- fail "this chart cannot take over controllers that are not also brokers" }}
  {{- end }}
  {{- $isDynamic := not (hasKey $found "controller.quorum.voters") }}
  {{- if ne $isDynamic .root.Values.bitnami.dynamicQuorum }}
  {{- fail (printf "set bitnami.dynamicQuorum to %t, as the installed nodes have it" $isDynamic) }}
  {{- end }}
  {{- range get $found "listener.security.protocol.map" | splitList "," }}
    {{- if not (get $.new "listener.security.protocol.map" | splitList "," | has .) }}
    {{- fail (printf "the installed nodes have the listener %s; set the same in listeners and externalAccess" .) }}
    {{- end }}
  {{- end }}
  {{- range get $found "listeners" | splitList "," }}
    {{- if not (get $.new "listeners" | splitList "," | has .) }}
    {{- fail (printf "the installed nodes have the listener %s, and this chart has only %s" . (get $.new "listeners")) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toYaml $found }}
{{- end -}}
