{{- /*
This file makes no object. It refuses values that are valid by themselves, but with which the new pods
could not join the running ones, or would not find their data.
*/}}
{{- $namespace := .Release.Namespace }}
{{- $name := include "moldau.fullname" . }}
{{- $sets := include "moldau.sets" . | fromYaml }}
{{- $running := lookup "apps/v1" "StatefulSet" $namespace $sets.controller.name }}
{{- $own := lookup "v1" "ConfigMap" $namespace $name }}
{{- $new := include "moldau.parseSettings" (include "moldau.settings" .) | fromYaml }}
{{- $old := dig "data" "server.properties" "" $own | include "moldau.parseSettings" | fromYaml }}
{{- $together := "to change it, stop all pods with helm uninstall, which keeps the volumes, and install again" }}

{{- /* Kubernetes adds a hash to this name in a label of each pod. It creates no pods if that label is too long. */}}
{{- range $set := list $sets.controller $sets.broker }}
  {{- if and $set.pods (gt (len $set.name) 52) }}
  {{- fail (printf "the name of the StatefulSet %s has %d characters, and Kubernetes allows 52; shorten the release name or fullnameOverride" $set.name (len $set.name)) }}
  {{- end }}
{{- end }}

{{- /* Other names mean other volumes, so the cluster would start empty. */}}
{{- if and .Release.IsUpgrade (not $running) }}
  {{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
    {{- $isOfRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name }}
    {{- $isOfNodes := has (dig "metadata" "labels" "app.kubernetes.io/name" "" .) (list "moldau" "kafka") }}
    {{- if and $isOfRelease $isOfNodes (ne .metadata.name $sets.broker.name) }}
    {{- fail (printf "the nodes are in the StatefulSet %s, and these values would replace it by an empty %s; see fullnameOverride and bitnami.enabled" .metadata.name $sets.controller.name) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with dig "data" "replicaCount" (dig "spec" "replicas" "" $running) $own }}
  {{- if ne (int .) (len $sets.controller.pods) }}
  {{- fail (printf "controller.replicaCount must stay %v, because the list of voters cannot change; broker.replicaCount adds brokers" .) }}
  {{- end }}
{{- end }}

{{- if .Values.bitnami.enabled }}
  {{- if gt (len $sets.broker.pods) 10 }}
  {{- fail "bitnami.enabled allows at most 10 brokers beside the controllers, because the two charts give other ids to more" }}
  {{- end }}
  {{- if not $own }}
    {{- $old = include "moldau.bitnamiSettings" (dict "root" . "sets" $sets "new" $new) | fromYaml }}
  {{- end }}
{{- else if .Values.bitnami.dynamicQuorum }}
  {{- fail "bitnami.dynamicQuorum needs bitnami.enabled" }}
{{- end }}

{{- /* ACLs that nobody has asked for would lock out the clients of a running cluster. */}}
{{- if and $old (not (get $old "authorizer.class.name")) (eq (toString .Values.acls.enabled) "auto") }}
  {{- fail (printf "the running cluster has no ACLs, and these values would turn them on; set acls.enabled to false, or to true with ACLs for all clients, and repeat the protocols of the listeners (%s)" (get $old "listener.security.protocol.map")) }}
{{- end }}

{{- range $listener, $key := dict "INTERNAL" "interbroker" "CONTROLLER" "controller" }}
  {{- $was := get $old "listener.security.protocol.map" | regexFind (print $listener ":\\w+") }}
  {{- if and $was (ne $was (get $new "listener.security.protocol.map" | regexFind (print $listener ":\\w+"))) }}
  {{- fail (printf "listeners.%s.protocol must stay %s, because old and new pods must talk to each other (the running listeners are %s); %s" $key (splitList ":" $was | last) (get $old "listener.security.protocol.map") $together) }}
  {{- end }}
{{- end }}

{{- range $key := list "log.dirs" "metadata.log.dir" }}
  {{- if and $own (ne (get $old $key) (get $new $key)) }}
  {{- fail (printf "%s must stay %q, because the nodes would start without their data" $key (get $old $key)) }}
  {{- end }}
{{- end }}

{{- /* After an upgrade that has failed late, Helm's --reuse-values goes back to older values without a word. */}}
{{- if not .Values.allowLessSecurity }}
  {{- $advice := "repeat the values that run now, or set allowLessSecurity for this one upgrade" }}
  {{- if and (get $old "authorizer.class.name") (not (get $new "authorizer.class.name")) }}
  {{- fail (print "these values would turn the ACLs off; " $advice) }}
  {{- end }}
  {{- $first := first .Values.sasl.client.users }}
  {{- $superUsers := get $old "super.users" | splitList ";" | concat .Values.acls.superUsers }}
  {{- if and $old (eq (toString .Values.acls.enabled) "auto") (not (has (print "User:" $first) $superUsers)) }}
  {{- fail (printf "these values would make %s a super user, as the first of sasl.client.users; set acls.enabled to true, and name the super users in acls.superUsers" $first) }}
  {{- end }}
  {{- range $listener := list "CLIENT" "EXTERNAL" }}
    {{- $was := get $old "listener.security.protocol.map" | regexFind (print $listener ":\\w+") }}
    {{- $is := get $new "listener.security.protocol.map" | regexFind (print $listener ":\\w+") }}
    {{- range list "SSL" "SASL" }}
      {{- if and $is (contains . $was) (not (contains . $is)) }}
      {{- fail (printf "these values would turn %s into %s; %s" $was $is $advice) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* With the names in the pods, one that restarts after a change of the Secret would give users each other's passwords. */}}
{{- $users := join "," .Values.sasl.client.users }}
{{- if and .Values.sasl.existingSecret (include "moldau.protocolMap" . | regexMatch "(CLIENT|EXTERNAL):SASL") }}
  {{- with lookup "v1" "Secret" $namespace .Values.sasl.existingSecret }}
    {{- if ne $users (dig "data" "client-users" "" . | b64dec) }}
    {{- fail (printf "the Secret %s must have %q in its key client-users: the names of sasl.client.users, in the order of the passwords" .metadata.name $users) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if $running }}
  {{- $betweenNodes := print .Values.listeners.interbroker.protocol .Values.listeners.controller.protocol }}
  {{- $pod := $running.spec.template.spec }}
  {{- $env := dict }}
  {{- range (first $pod.containers).env }}{{ $_ := set $env .name . }}{{ end }}
  {{- range $key, $variable := dict "interbroker" "KAFKA_INTER_BROKER" "controller" "KAFKA_CONTROLLER" }}
    {{- $login := get $.Values.sasl $key }}
    {{- $user := dig (print $variable "_USER") "value" $login.user $env }}
    {{- $password := "" }}
    {{- $was := "" }}
    {{- with dig (print $variable "_PASSWORD") "valueFrom" "secretKeyRef" dict $env }}
      {{- $was = dig "data" .key "" (lookup "v1" "Secret" $namespace .name) }}
      {{- $data := $.Values.sasl.existingSecret | empty | ternary (include "moldau.passwordData" $ | fromYaml) (lookup "v1" "Secret" $namespace (include "moldau.passwordSecret" $)).data }}
      {{- $password = get ($data | default dict) .key }}
    {{- end }}
    {{- if or (ne $user $login.user) (and $was (ne $was $password)) }}
    {{- fail (printf "the user and the password of sasl.%s must stay, because old and new pods must authenticate to each other" $key) }}
    {{- end }}
  {{- end }}
  {{- /* A node finds a change of its users by a file on its volume. */}}
  {{- if and (not .Values.controller.persistence.enabled) (hasKey $env "KAFKA_CLIENT_USERS") }}
    {{- $hasChanged := ne (sha256sum $users) (dig "spec" "template" "metadata" "annotations" "checksum/users" (sha256sum $users) $running) }}
    {{- with and (not .Values.sasl.existingSecret) (include "moldau.passwordSecret" .) }}
      {{- $hasChanged = or $hasChanged (ne (dig "data" "client-passwords" "" (lookup "v1" "Secret" $namespace .)) (get (include "moldau.passwordData" $ | fromYaml) "client-passwords")) }}
    {{- end }}
    {{- if $hasChanged }}
    {{- fail "nodes without persistence ignore a change of sasl.client; use provisioning.users or the command moldau users" }}
    {{- end }}
  {{- end }}
  {{- range $pod.volumes }}
    {{- $secret := include "moldau.tlsSecret" $ }}
    {{- if and (eq .name "tls") (contains "SSL" $betweenNodes) (ne .secret.secretName $secret) }}
      {{- $trusted := dig "data" "ca.crt" "" (lookup "v1" "Secret" $namespace .secret.secretName) }}
      {{- if ne $trusted (dig "data" "ca.crt" "" (lookup "v1" "Secret" $namespace $secret)) }}
      {{- fail (printf "the Secrets %s and %s must have the same ca.crt, because old and new pods must trust each other; %s" .secret.secretName $secret $together) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- range $set := list $sets.controller $sets.broker }}
  {{- range dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" $namespace $set.name) }}
    {{- $size := .spec.resources.requests.storage }}
    {{- if and $set.pods (ne (include "moldau.bytes" $size) (include "moldau.bytes" $set.persistence.size)) }}
    {{- fail (printf "the StatefulSet %s has volumes of %s, and Kubernetes cannot change that; see \"Grow the volumes\" in docs/guide/kubernetes.md" $set.name $size) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if .Values.externalAccess.enabled }}
  {{- range $i, $pod := concat $sets.controller.pods $sets.broker.pods }}
    {{- range dig "spec" "ports" list (lookup "v1" "Service" $namespace (print .name "-external")) }}
      {{- /* The Services would change at once, but each pod advertises its old port until it restarts. */}}
      {{- if ne (int .port) (int $.Values.externalAccess.port) }}
      {{- fail (printf "externalAccess.port must stay %v, because clients could not reach the old pods; to change it, turn externalAccess off first" .port) }}
      {{- end }}
      {{- if and .nodePort (eq $.Values.externalAccess.type "NodePort") (lt $i (len $.Values.externalAccess.nodePorts)) }}
      {{- if ne (int .nodePort) (index $.Values.externalAccess.nodePorts $i | int) }}
      {{- fail (printf "%s advertises the port %v; keep it in externalAccess.nodePorts, or turn externalAccess off first" $pod.name .nodePort) }}
      {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with $label := .Values.rack.nodeLabel }}
  {{- $machines := (lookup "v1" "Node" "" "").items }}
  {{- $found := empty $machines }}
  {{- range $machines }}{{ $found = or $found (hasKey .metadata.labels $label) }}{{ end }}
  {{- if not $found }}
  {{- fail (printf "rack.nodeLabel: no node of Kubernetes has the label %s" $label) }}
  {{- end }}
{{- end }}

{{- /* Kubernetes stores a size in its shortest form, such as 1Ti for 1024Gi. */}}
{{- define "moldau.bytes" -}}
{{- $unit := regexFind "[A-Za-z]*$" . }}
{{- $bytes := trimSuffix $unit . | float64 }}
{{- range until (get (dict "K" 1 "M" 2 "G" 3 "T" 4 "P" 5) (trunc 1 $unit | upper) | default 0) }}
{{- $bytes = mulf $bytes (hasSuffix "i" $unit | ternary 1024 1000) }}
{{- end }}
{{- int64 $bytes }}
{{- end -}}
