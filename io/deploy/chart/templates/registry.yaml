{{- define "odradek.registryScript" -}}
# The registry would give its topic only as many replicas as there are nodes at that moment.
retry odradek topic create _schemas --if-not-exists --partitions=1 --replicas={{ .Values.replicas }} --config=cleanup.policy=compact
{{ include "odradek.webOptions" (list . .Values.registry) }}
exec odradek registry --listen=:8081 "$@"
{{- end }}

{{- if .Values.registry.enabled }}
{{- $server := dict "root" . "component" "registry" "port" 8081 "script" (include "odradek.registryScript" .) }}
{{ include "odradek.server" (merge $server (pick .Values.registry "resources" "users")) }}
{{- end }}
