{{/* The text of a setting's value.  Helm reads numbers as floats, and would print 86400000 as 8.64e+07. */}}
{{- define "odradek.settingValue" -}}
{{- if and (kindIs "float64" .) (ge (float64 .) 9007199254740992.0) }}
{{- fail (printf "Helm rounds a number as large as %v: put it in quotes" .) }}
{{- end }}
{{- if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{/*
Adds settings to a dict, as texts.  The argument is (list DICT PREFIX SETTINGS).
`--set config.num.partitions=6` makes nested maps.  They come last, so that they override the same setting of a file.
*/}}
{{- define "odradek.flattenSettings" -}}
{{- $into := first . }}
{{- $prefix := index . 1 }}
{{- range $name, $value := last . }}
{{- if not (kindIs "map" $value) }}{{ $_ := set $into (print $prefix $name) (include "odradek.settingValue" $value) }}{{ end }}
{{- end }}
{{- range $name, $value := last . }}
{{- if kindIs "map" $value }}{{ include "odradek.flattenSettings" (list $into (print $prefix $name ".") $value) }}{{ end }}
{{- end }}
{{- end }}

{{/* The bytes of a quantity of memory, such as 256Mi, 1.5G or 268435456.  It is empty for a rarer notation. */}}
{{- define "odradek.bytes" -}}
{{- $text := include "odradek.settingValue" . }}
{{- $number := regexFind "^[0-9.]+" $text }}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- with get $units (trimPrefix $number $text) }}{{ mulf $number . | int64 }}{{ end }}
{{- end }}

{{/* The settings that `config` may replace, as YAML. */}}
{{- define "odradek.defaultSettings" -}}
default.replication.factor: {{ .Values.replicas }}
offsets.topic.replication.factor: {{ .Values.replicas }}
min.insync.replicas: {{ min 2 .Values.replicas }}
controller.quorum.auto.join.enable: "true"
logger.level: info
config.providers: env
{{- with ((.Values.resources).limits).memory | default ((.Values.resources).requests).memory }}
{{- with include "odradek.bytes" . }}
memory.target.bytes: {{ quote . }}
{{- end }}
{{- end }}
{{- if .Values.sasl.acls }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
{{- end }}
{{- with .Values.bucket }}
{{- range $name, $value := pick . "url" "region" "endpoint" }}
{{- if $value }}
remote.storage.{{ $name }}: {{ quote $value }}
{{- end }}
{{- end }}
{{- if .existingSecret }}
remote.storage.key.secret: ${env:BUCKET_SECRET}
{{- if not (hasPrefix "gs:" .url) }}
remote.storage.key.id: ${env:BUCKET_ID}
{{- end }}
{{- else if and .url (not (hasPrefix "file:" .url)) }}
remote.storage.credentials: instance
{{- end }}
{{- end }}
{{- end }}

{{/*
The settings on which the chart's other objects depend, as YAML.  files/node.bash sets the variables.
The listener LOCAL is for `kubectl port-forward`.
*/}}
{{- define "odradek.fixedSettings" -}}
{{- $protocol := include "odradek.securityProtocol" . }}
{{- $domain := include "odradek.nodeDomain" . }}
{{- $voters := list }}
{{- range until (int .Values.replicas) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . (include "odradek.fullname" $) . $domain) }}
{{- end -}}
node.id: ${env:NODE_ID}
process.roles: broker,controller
log.dirs: /var/lib/kafka/data
http.listener: 0.0.0.0:9404
controller.quorum.voters: {{ join "," $voters }}
controller.quorum.founding.requires.all.voters: "true"
controller.listener.names: CONTROLLER
inter.broker.listener.name: BROKER
listeners: CLIENT://:9092,CONTROLLER://:9093,BROKER://:9095,LOCAL://127.0.0.1:${env:LOCAL_PORT}
  {{- if .Values.external.enabled }},EXTERNAL://:9094{{ end }}
advertised.listeners: CLIENT://${env:POD_NAME}.{{ $domain }}:9092
  {{- "" }},CONTROLLER://${env:POD_NAME}.{{ $domain }}:9093
  {{- "" }},BROKER://${env:POD_NAME}.{{ $domain }}:9095,LOCAL://localhost:${env:LOCAL_PORT}
  {{- if .Values.external.enabled }},EXTERNAL://${env:EXTERNAL_ADDRESS}{{ end }}
listener.security.protocol.map: {{ replace "*" $protocol "CLIENT:*,CONTROLLER:*,BROKER:*,LOCAL:*" }},EXTERNAL:
  {{- if (.Values.external.tls).existingSecret }}{{ replace "PLAINTEXT" "SSL" $protocol }}{{ else }}{{ $protocol }}{{ end }}
{{- if (.Values.external.tls).existingSecret }}
listener.name.external.ssl.certificate.location: /etc/odradek/external-tls/tls.crt
listener.name.external.ssl.key.location: /etc/odradek/external-tls/tls.key
{{- end }}
config.providers.env.class: org.apache.kafka.common.config.provider.EnvVarConfigProvider
{{- if .Values.tls.existingSecret }}
ssl.certificate.location: /etc/odradek/tls/tls.crt
ssl.key.location: /etc/odradek/tls/tls.key
ssl.truststore.location: /etc/odradek/tls/ca.crt
{{- end }}
{{- if .Values.sasl.existingSecret }}
sasl.username: {{ quote .Values.sasl.admin }}
sasl.password.file: /etc/odradek/sasl/{{ .Values.sasl.admin }}
{{- end }}
{{- end }}

{{/* All settings of a node, as a JSON object. */}}
{{- define "odradek.settingsByName" -}}
{{- $fixed := include "odradek.fixedSettings" . | fromYaml }}
{{- $settings := merge (include "odradek.defaultSettings" . | fromYaml) $fixed }}
{{- $config := dict }}
{{- include "odradek.flattenSettings" (list $config "" .Values.config) }}
{{- range $name, $value := $config }}
{{- if hasKey $fixed $name }}{{ fail (printf "config: the chart sets %s itself: remove it" $name) }}{{ end }}
{{- $_ := set $settings $name $value }}
{{- end }}
{{- if .Values.sasl.acls }}
{{- $superUsers := list (print "User:" .Values.sasl.admin) (get $settings "super.users") }}
{{- $_ := set $settings "super.users" (compact $superUsers | join ";") }}
{{- end }}
{{- toJson $settings }}
{{- end }}

{{/* All settings of a node, as a YAML list of NAME=VALUE for the `args` of its container. */}}
{{- define "odradek.settings" -}}
{{- range $name, $value := include "odradek.settingsByName" . | fromJson }}
- {{ printf "%s=%s" $name (include "odradek.settingValue" $value) | replace "$" "$$" | quote }}
{{- end }}
{{- end }}
