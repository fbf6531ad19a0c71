{{- /* The script that creates topics and users.  It can be repeated, and it deletes nothing. */}}
{{- define "odradek.setupScript" }}
{{- range .Values.topics }}
set -- {{- range $name, $value := .config }} {{ include "odradek.shellWord" (printf "--config=%s=%s" $name (include "odradek.settingValue" $value)) }}{{ end }}
retry odradek topic create --if-not-exists "$@"
  {{- with .partitions }} --partitions={{ int . }}{{ end }}
  {{- with .replicas }} --replicas={{ int . }}{{ end }} -- {{ .name }}
{{- if or .config .replicas }}
retry odradek topic alter "$@" {{- with .replicas }} --replicas={{ int . }}{{ end }} -- {{ .name }}
{{- end }}
{{- if .partitions }}
retry grow_topic {{ .name }} {{ int .partitions }}
{{- end }}
{{- end }}

{{- range $user := .Values.sasl.users }}
retry odradek user create {{ .name }} --password-file=/etc/odradek/sasl/{{ .name }} --if-not-exists
retry odradek user alter {{ .name }} --password-file=/etc/odradek/sasl/{{ .name }}
{{- range $list, $options := dict "produce" "--operation=Write --topic" "consume" "--operation=Read --topic" "groups" "--operation=Read --group" }}
{{- range get $user $list | default list }}
{{- $isPrefix := and (hasSuffix "*" .) (ne . "*") }}
retry odradek acl add --allow-principal=User:{{ $user.name }} {{ $options }}=
  {{- if $isPrefix }}{{ include "odradek.shellWord" (trimSuffix "*" .) }} --prefixed
  {{- else }}{{ include "odradek.shellWord" . }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- if or .Values.topics .Values.sasl.users }}
{{- $users := list }}
{{- range .Values.sasl.users }}{{ $users = append $users .name }}{{ end }}
{{- $script := include "odradek.setupScript" . }}
{{- $pod := include "odradek.pod" (dict "root" . "component" "setup" "resources" .Values.setup.resources "users" $users "script" $script) }}
# This job is no hook: Helm runs a hook after all pods are ready, and a parent chart's pods may need the topics for that.
# A job cannot be changed, so its name has a hash of its pod.
apiVersion: batch/v1
kind: Job
metadata: {{- include "odradek.metadata" (list . "setup" (print "-setup-" (sha256sum $pod | trunc 8))) | nindent 2 }}
spec:
  template:
    {{- $pod | nindent 4 }}
      restartPolicy: Never
{{- end }}
