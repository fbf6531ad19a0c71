{{- /* This template makes no object.  It refuses values that are valid each, but do not work together. */}}
{{- $replicas := int .Values.replicas }}
{{- $settings := include "odradek.settingsByName" . | fromJson }}
{{- $hasAuthorizer := dig "authorizer.class.name" "" $settings }}

{{- if and (gt $replicas 1) (not .Values.persistence.enabled) }}
{{- fail "three nodes need persistence.enabled, because a voter must keep its log when its pod is replaced" }}
{{- end }}

{{- if and (hasPrefix "az:" .Values.bucket.url) (not (dig "remote.storage.key.id" "" $settings)) }}
{{- fail "a bucket in az:// needs bucket.existingSecret, or for workload identity the storage account's name in config, as remote.storage.key.id" }}
{{- end }}

{{- with .Values.external }}
{{- if and .enabled (or .hosts (eq .type "LoadBalancer")) (ne (len .hosts) $replicas) }}
{{- fail (printf "external.hosts has %d names: give one for each of the %d nodes" (len .hosts) $replicas) }}
{{- end }}
{{- end }}

{{- $hasExternalTls := or .Values.tls.existingSecret (.Values.external.tls).existingSecret }}
{{- $clientAuth := dig "listener.name.external.ssl.client.auth" (dig "ssl.client.auth" "" $settings) $settings }}
{{- $hasExternalLogin := or .Values.sasl.existingSecret (and $hasExternalTls (eq $clientAuth "required")) }}
{{- if and .Values.external.enabled (not $hasExternalLogin) (not .Values.external.allowWithoutLogin) }}
{{- fail "external.enabled would let everyone outside of Kubernetes read and delete all data: require a login with sasl.existingSecret, or set external.allowWithoutLogin=true" }}
{{- end }}

{{- if and (not .Values.sasl.existingSecret) (or .Values.sasl.users .Values.sasl.acls .Values.registry.users .Values.console.users) }}
{{- fail "users and ACLs need sasl.existingSecret, a secret with the password of each user" }}
{{- end }}

{{- range .Values.sasl.users }}
{{- if and (or .produce .consume .groups) (not $.Values.sasl.acls) }}
{{- fail (printf "the rights of the user %s have no effect without sasl.acls=true" .name) }}
{{- end }}
{{- end }}

{{- range concat (.Values.users | default list) (.Values.teams | default list) }}
{{- if and .password (not $.Values.sasl.existingSecret) }}
{{- fail (printf "the password of the user %s needs sasl.existingSecret" .name) }}
{{- end }}
{{- if and .password (not (regexMatch "^[A-Za-z0-9][A-Za-z0-9._-]*$" .name)) }}
{{- fail (printf "the name of the user %s cannot be a key of sasl.existingSecret" .name) }}
{{- end }}
{{- if and (or .produce .consume .groups) (not $hasAuthorizer) }}
{{- fail (printf "the rights of the user %s have no effect without sasl.acls=true" .name) }}
{{- end }}
{{- end }}
{{- if and (or .Values.acls .Values.teams) (not $hasAuthorizer) }}{{ fail "acls and teams have no effect without sasl.acls=true" }}{{ end }}

{{- range $section, $key := dict "topics" "name" "groups" "name" "users" "name" "brokers" "id" }}
{{- $seen := dict }}
{{- range get $.Values $section | default list }}
{{- $name := get . $key | toString }}
{{- if hasKey $seen $name }}{{ fail (printf "%s lists %s twice: merge the two entries" $section $name) }}{{ end }}
{{- $_ := set $seen $name true }}
{{- end }}
{{- end }}

{{- range $name, $_ := .Values.commonLabels }}
{{- if regexMatch "^(app.kubernetes.io/(name|instance|component|managed-by)|odradek/.*)$" $name }}
{{- fail (printf "commonLabels: the chart sets %s itself: remove it" $name) }}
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

{{- if and (.Values.external.tls).existingSecret (not .Values.external.enabled) }}
{{- fail "external.tls has no effect without external.enabled=true" }}
{{- end }}

{{- $mirror := "install a second release, and mirror the topics to it" }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "odradek.fullname" .) }}
{{- if gt (max (include "odradek.initialReplicas" .) (dig "spec" "replicas" 1 $installed)) $replicas }}
{{- fail (print "three nodes cannot shrink to one: " $mirror) }}
{{- end }}

{{- /* Kubernetes refuses most of these changes too, but only after Helm has changed other objects. */}}
{{- with $installed.spec }}
{{- $founders := get .selector.matchLabels "odradek/voters" }}
{{- if ne $founders (include "odradek.initialReplicas" $) }}
{{- fail (printf "initialReplicas must be %s, the number of nodes with which this cluster was installed" $founders) }}
{{- end }}

{{- range (first .template.spec.containers).env }}
{{- if and (gt $replicas 1) (eq .name "ODRADEK_SECURITY_PROTOCOL") (ne .value (include "odradek.securityProtocol" $)) }}
{{- fail (printf "this cluster uses %s, which a rolling update cannot change with three nodes: %s" .value $mirror) }}
{{- end }}
{{- end }}

{{- if eq (empty .volumeClaimTemplates) $.Values.persistence.enabled }}
{{- fail (print "persistence.enabled cannot change: " $mirror) }}
{{- end }}

{{- range .volumeClaimTemplates }}
{{- $size := .spec.resources.requests.storage }}
{{- /* Kubernetes stores 1024Mi as 1Gi, so only sizes with the same unit are compared here. */}}
{{- $wanted := $.Values.persistence.size }}
{{- if and (ne $size $wanted) (eq (regexFind "[^0-9].*" $size) (regexFind "[^0-9].*" $wanted)) }}
{{- fail (printf "persistence.size is %s in the StatefulSet, which cannot change it: raise the size in each claim, run `kubectl -n %s delete statefulset %s --cascade=orphan`, and upgrade again" $size $.Release.Namespace (include "odradek.fullname" $)) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* This comes last, so that it suggests no `plainHttp` to a cluster that cannot drop TLS at all. */}}
{{- range $name, $server := pick .Values "registry" "console" }}
{{- if and $server.enabled $.Values.sasl.existingSecret (not (or $.Values.tls.existingSecret $server.users $server.plainHttp)) }}
{{- fail (printf "visitors would send the cluster's passwords to the %s in plain text: set tls.existingSecret, or %s.plainHttp=true if a proxy encrypts them" $name $name) }}
{{- end }}
{{- end }}
