{{/*
The file for `odradek apply`: the declarations of the values, as JSON lines.  It is empty if they have none.
*/}}
{{- define "odradek.declarations" -}}
{{- $hasGrown := include "odradek.hasGrown" . }}
{{- $defaultFactor := include "odradek.settingsByName" . | fromJson | dig "default.replication.factor" "" | int }}

{{- $topics := dict }}
{{- if .Values.registry.enabled }}
{{- $_ := set $topics "_schemas" (dict "partitions" 1 "configs" (dict "cleanup.policy" "compact")) }}
{{- end }}
{{- range .Values.topics }}
{{- $configs := dict }}
{{- include "odradek.flattenSettings" (list $configs "" .config) }}
{{- $_ := mergeOverwrite $topics (dict .name (set (pick . "partitions" "replicas") "configs" $configs)) }}
{{- end }}
{{- range $name, $topic := $topics }}
{{- if and $hasGrown (eq $defaultFactor 3) (not $topic.replicas) }}{{ $_ := set $topic "replicas" 3 }}{{ end }}
{{ set $topic "create" $name | toJson }}
{{- end }}

{{- /* A cluster stores these settings when its second node registers, and from then on ignores the nodes' own. */}}
{{- $agreed := dict }}
{{- if $hasGrown }}{{ $_ := set $agreed "min.insync.replicas" "2" }}{{ end }}
{{- include "odradek.flattenSettings" (list $agreed "" .Values.config) }}
{{- $agreed = pick $agreed "min.insync.replicas" "durability" }}
{{- range $name, $value := $agreed }}
{{- if contains "${" $value }}{{ $_ := unset $agreed $name }}{{ end }}{{/* Only a node can resolve a reference. */}}
{{- end }}
{{- if eq (int .Values.replicas) 1 }}{{ $agreed = dict }}{{ end }}
{{- range .Values.brokers }}
{{- $configs := include "odradek.configs" .config | fromJson }}
{{- if eq (toString .id) "defaults" }}{{ $agreed = mergeOverwrite $agreed $configs }}
{{- else }}
{{ dict "broker" .id "configs" $configs | toJson }}
{{- end }}
{{- end }}
{{- if $agreed }}
{{ dict "broker" "defaults" "configs" $agreed | toJson }}
{{- end }}
{{- range .Values.groups }}
{{ dict "group" .name "configs" (include "odradek.configs" .config | fromJson) | toJson }}
{{- end }}
{{- range .Values.client_metrics }}
{{ dict "client_metrics" .name "configs" (include "odradek.configs" .config | fromJson) | toJson }}
{{- end }}

{{- $logins := dict }}
{{- range .Values.sasl.users }}{{ $_ := set $logins .name dict }}{{ end }}
{{- range .Values.users }}{{ if .password }}{{ $_ := set $logins .name (pick . "mechanisms" "iterations") }}{{ end }}{{ end }}
{{- range $name, $login := $logins }}
{{ merge (dict "user" $name "password" (dict "file" (print "/etc/odradek/sasl/" $name))) $login | toJson }}
{{- end }}

{{- range .Values.teams }}
{{- $team := set (omit . "name") "team" .name }}
{{- if .password }}{{ $_ := set $team "password" (dict "file" (print "/etc/odradek/sasl/" .name)) }}{{ end }}
{{ toJson $team }}
{{- end }}

{{- $rights := dict "produce" (list "Write" "topic") "consume" (list "Read" "topic") "groups" (list "Read" "group") }}
{{- range $user := concat (.Values.sasl.users | default list) (.Values.users | default list) }}
{{- range $list, $right := $rights }}
{{- range get $user $list | default list }}
{{- $isPrefix := and (hasSuffix "*" .) (ne . "*") }}
{{- $name := ternary (trimSuffix "*" .) . $isPrefix }}
{{ dict "allow" (print "User:" $user.name) "operations" (initial $right) (last $right) $name "prefixed" $isPrefix | toJson }}
{{- end }}
{{- end }}
{{- end }}
{{- range concat (.Values.acls | default list) (.Values.quotas | default list) }}
{{ toJson . }}
{{- end }}
{{- with .Values.scope }}
{{ dict "scope" . | toJson }}
{{- end }}
{{- end }}

{{/* The settings of a group or a broker, as a JSON object.  The source of a secret stays a map. */}}
{{- define "odradek.configs" -}}
{{- $configs := dict }}
{{- range $name, $value := . }}
{{- $_ := set $configs $name (ternary $value (include "odradek.settingValue" $value) (kindIs "map" $value)) }}
{{- end }}
{{- toJson $configs }}
{{- end }}
