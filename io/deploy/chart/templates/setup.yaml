{{- define "odradek.setupScript" -}}
printf '%s\n' {{ include "odradek.shellWord" (include "odradek.declarations" . | trim) }} >/tmp/cluster.jsonl
{{- if include "odradek.hasGrown" . }}
retry replicate_internal_topics
{{- end }}
retry odradek apply /tmp/cluster.jsonl {{ dig "allowDataRemoval" true .Values.setup | ternary "--allow-if-changed" "--remember" }} --execute
{{- end }}

{{- $declarations := include "odradek.declarations" . | trim }}
# Node 0 applies this file at each start, and when it or a password changes.  See files/node.bash.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "odradek.metadata" (list . "setup" "-declared") | nindent 2 }}
data:
  cluster.jsonl: {{ toJson $declarations }}
{{- if $declarations }}
{{- $script := include "odradek.setupScript" . }}
{{- $pod := include "odradek.pod" (dict "root" . "component" "setup" "resources" .Values.setup.resources "script" $script "labels" .Values.setup.podLabels "annotations" .Values.setup.podAnnotations) }}
{{- $inputs := $pod }}
{{- if not .Values.persistence.enabled }}{{/* Any change of the node empties it. */}}
{{- $inputs = print $pod (include (print .Template.BasePath "/nodes.yaml") .) }}
{{- end }}
---
# This job applies the same file at once, and so gives Helm a result to wait for.  Only the job may remove data,
# and only for a value that has changed: a mere upgrade also runs it, and must not undo a retention raised by hand.
# It is no hook: Helm runs a hook after all pods are ready, and a parent chart's pods may need the topics for that.
# A job cannot be changed, so its name has a hash of its inputs.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "odradek.metadata" (list . "setup" (print "-setup-" (sha256sum $inputs | trunc 8))) | nindent 2 }}
  {{- with .Values.setup.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  template:
    {{- $pod | nindent 4 }}
      restartPolicy: Never
{{- end }}
