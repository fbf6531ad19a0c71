{{/* The file for `odradek apply`: the topics, users and rights of the values.  It is empty if they have none. */}}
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
{{- if and $agreed (gt (int .Values.replicas) 1) }}
{{ dict "broker" "defaults" "configs" $agreed | toJson }}
{{- end }}

{{- $users := list }}
{{- range .Values.sasl.users }}{{ $users = append $users .name }}{{ end }}
{{- range uniq $users }}
{{ dict "user" . "password" (dict "file" (print "/etc/odradek/sasl/" .)) | toJson }}
{{- end }}

{{- $rights := dict "produce" (list "Write" "topic") "consume" (list "Read" "topic") "groups" (list "Read" "group") }}
{{- range $user := .Values.sasl.users }}
{{- range $list, $right := $rights }}
{{- range get $user $list | default list }}
{{- $isPrefix := and (hasSuffix "*" .) (ne . "*") }}
{{- $name := ternary (trimSuffix "*" .) . $isPrefix }}
{{ dict "allow" (print "User:" $user.name) "operations" (initial $right) (last $right) $name "prefixed" $isPrefix | toJson }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
