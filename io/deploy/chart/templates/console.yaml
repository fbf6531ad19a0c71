{{- define "odradek.consoleScript" -}}
retry odradek topic list >/dev/null
{{ include "odradek.webOptions" (list . .Values.console) }}
{{- if .Values.registry.enabled }}
{{- /* The console can pass on a visitor's login only if both servers accept the cluster's users. */}}
{{- $login := ternary "" "$(login_in_url)@" (empty (or .Values.console.users .Values.registry.users)) }}
export ODRADEK_REGISTRY={{ include "odradek.registryUrl" . | replace "://" (print "://" $login) }}
{{- if .Values.tls.existingSecret }}
set -- "$@" --registry-ca=/etc/odradek/tls/ca.crt
{{- end }}
{{- end }}
exec odradek console --listen=:8080 "$@"
{{- end }}

{{- if .Values.console.enabled }}
{{- $server := dict "root" . "component" "console" "port" 8080 "script" (include "odradek.consoleScript" .) }}
{{ include "odradek.server" (merge $server (pick .Values.console "resources" "users")) }}
{{- end }}
