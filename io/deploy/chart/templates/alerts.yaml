{{- if .Values.alerts.enabled }}
{{- $labels := deepCopy (.Values.alerts.labels | default dict) }}
{{- range $name, $value := .Values.commonLabels }}
{{- if ne (get $labels $name | default $value) $value }}{{ fail (printf "the label %s differs in alerts.labels and commonLabels" $name) }}{{ end }}
{{- $_ := unset $labels $name }}
{{- end }}
{{- $cluster := printf "%s/%s" .Release.Namespace (include "odradek.fullname" .) }}
{{- $script := "retry odradek topic list >/dev/null\nexec odradek lag --listen=0.0.0.0:9308" }}
{{ include "odradek.server" (dict "root" . "component" "monitor" "port" 9308 "resources" .Values.alerts.resources "script" $script) }}

{{- /* For each component, the path that each job of Prometheus scrapes.  The rules expect these names of jobs. */}}
{{- $jobs := dict "node" (dict "odradek" "/metrics") "monitor" (dict "odradek-health" "/health/metrics" "odradek-lag" "/metrics") }}
{{- range $component, $paths := $jobs }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "odradek.metadata" (list $ $component (print "-" $component)) | nindent 2 }}
  {{- with $labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "odradek.selector" (list $ $component) | nindent 6 }}
  podMetricsEndpoints:
    {{- range $job, $path := $paths }}
    - port: http
      path: {{ $path }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        - {action: replace, targetLabel: cluster, replacement: {{ $cluster }}}
    {{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "odradek.metadata" (list . "monitor" "") | nindent 2 }}
  {{- with $labels }}{{ toYaml . | nindent 4 }}{{ end }}
{{- /* Each rule is limited to this cluster, so that two releases do not raise each alert twice. */}}
{{- $rules := .Files.Get "files/alerts.yml" | fromYaml }}
{{- range required "files/alerts.yml must be a link to io/deploy/alerts.yml, or a copy" $rules.groups }}
{{- range .rules }}
{{- $_ := set . "expr" (replace "{" (printf "{cluster=%q, " $cluster) .expr) }}
{{- end }}
{{- end }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}
