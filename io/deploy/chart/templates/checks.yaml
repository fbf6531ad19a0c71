{{- /* This template makes no object.  It refuses values that are valid each, but do not work together. */}}
{{- $replicas := int .Values.replicas }}

{{- if and (gt $replicas 1) (not .Values.persistence.enabled) }}
{{- fail "three nodes need persistence.enabled, because a voter must keep its log when its pod is replaced" }}
{{- end }}

{{- with .Values.external }}
{{- if and .enabled (or .hosts (eq .type "LoadBalancer")) (ne (len .hosts) $replicas) }}
{{- fail (printf "external.hosts has %d names: give one for each of the %d nodes" (len .hosts) $replicas) }}
{{- end }}
{{- end }}

{{- if and (not .Values.sasl.existingSecret) (or .Values.sasl.users .Values.sasl.acls .Values.registry.users .Values.console.users) }}
{{- fail "users and ACLs need sasl.existingSecret, a secret with the password of each user" }}
{{- end }}

{{- range .Values.sasl.users }}
{{- if and (or .produce .consume .groups) (not $.Values.sasl.acls) }}
{{- fail (printf "the rights of the user %s have no effect without sasl.acls=true" .name) }}
{{- end }}
{{- end }}

{{- range .Values.topics }}
{{- if gt (int .replicas) $replicas }}
{{- fail (printf "the topic %s cannot have %d replicas on %d node" .name (int .replicas) $replicas) }}
{{- end }}
{{- end }}

{{- with .Values.bucket }}
{{- if and (not .url) (or .region .endpoint .existingSecret) }}{{ fail "the bucket needs bucket.url" }}{{ end }}
{{- end }}

{{- /* Kubernetes refuses this change too, but only after Helm has changed other objects. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "odradek.fullname" .) }}
{{- $installed := pick .spec.selector.matchLabels "odradek/voters" "odradek/protocol" }}
{{- if not (deepEqual $installed (include "odradek.fixedLabels" $ | fromYaml)) }}
{{- fail (printf "this cluster has %s, which a rolling update cannot change: install a second release, and mirror the topics to it" (toJson $installed)) }}
{{- end }}
{{- end }}
