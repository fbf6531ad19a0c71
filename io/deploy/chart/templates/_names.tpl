{{/* The name of the service.  It leaves room for suffixes; a hash keeps names apart that had to be shortened. */}}
{{- define "odradek.fullname" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) (contains .Chart.Name .Release.Name) -}}
{{- if regexMatch "^[0-9]" $name }}{{ $name = print "r" $name }}{{ end -}}{{/* A service begins with a letter. */}}
{{- if gt (len $name) 45 }}{{ $name = printf "%s-%s" (trunc 38 $name) (sha256sum $name | trunc 6) }}{{ end -}}
{{- .Values.fullnameOverride | default ($name | lower | replace "." "-") -}}
{{- end }}

{{- define "odradek.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/*
The address for clients.  A parent chart writes: include "odradek.bootstrapServers" .Subcharts.odradek
Helm does not load the templates of a disabled chart, so the parent puts that inside `with .Subcharts.odradek`.
*/}}
{{- define "odradek.bootstrapServers" -}}
{{ include "odradek.fullname" . }}.{{ include "odradek.domain" . }}:9092
{{- end }}

{{- define "odradek.registryUrl" -}}
http{{ if .Values.tls.existingSecret }}s{{ end }}://{{ include "odradek.fullname" . }}-registry.{{ include "odradek.domain" . }}:8081
{{- end }}

{{- define "odradek.securityProtocol" -}}
{{ if .Values.sasl.existingSecret }}SASL_{{ end }}{{ if .Values.tls.existingSecret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/*
The number of nodes with which the cluster was founded.  Its id and its selector keep that number when it grows.
Unless the values have it, it comes from the installed StatefulSet, or from the claim that an uninstalled one has left.
*/}}
{{- define "odradek.initialReplicas" -}}
{{- $name := include "odradek.fullname" . -}}
{{- $label := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "selector" "matchLabels" "odradek/voters" "" -}}
{{- if and (not $label) (not .Values.initialReplicas) (gt (int .Values.replicas) 1) -}}
{{- $label = lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) | dig "metadata" "labels" "odradek/voters" "" -}}
{{- end -}}
{{- coalesce .Values.initialReplicas $label .Values.replicas -}}
{{- end }}

{{/* "true" if the cluster was founded with fewer nodes than it has now, and otherwise nothing. */}}
{{- define "odradek.hasGrown" -}}
{{ if lt (int (include "odradek.initialReplicas" .)) (int .Values.replicas) }}true{{ end }}
{{- end }}

{{/*
The id is 16 bytes in base64, as Kafka's tools expect.  It never changes, because a new volume is formatted with it.
*/}}
{{- define "odradek.clusterId" -}}
{{- $hash := printf "%s/%s/%s" .Release.Namespace (include "odradek.fullname" .) (include "odradek.initialReplicas" .) | sha256sum -}}
{{- .Values.clusterId | default (trunc 16 $hash | b64enc | trimSuffix "==") -}}
{{- end }}

{{/* The labels that select the pods of a component.  The argument is (list $ COMPONENT). */}}
{{- define "odradek.selector" -}}
app.kubernetes.io/name: {{ (first .).Chart.Name | quote }}
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The metadata of an object.  It ends with the labels.  The argument is (list $ COMPONENT SUFFIX_OF_THE_NAME). */}}
{{- define "odradek.metadata" -}}
{{- $root := first . -}}
name: {{ print (include "odradek.fullname" $root) (last .) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "odradek.selector" (initial .) | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
  {{- with $root.Values.commonLabels }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* The domain in which each node has the name of its pod. */}}
{{- define "odradek.nodeDomain" -}}
{{ include "odradek.fullname" . }}-nodes.{{ include "odradek.domain" . }}
{{- end }}

{{/* The addresses of all nodes.  Unlike the service, they also lead to a node that is not ready. */}}
{{- define "odradek.nodeAddresses" -}}
{{- range $id := until (int .Values.replicas) -}}
{{ if $id }},{{ end }}{{ include "odradek.fullname" $ }}-{{ $id }}.{{ include "odradek.nodeDomain" $ }}:9092
{{- end }}
{{- end }}

{{/*
What a rolling update cannot change: the first voters, and the protocol between them.  These labels are in the selector
of the StatefulSet, so Kubernetes itself refuses a change, whichever tool applies it.
*/}}
{{- define "odradek.fixedLabels" -}}
odradek/voters: {{ include "odradek.initialReplicas" . | quote }}
{{- if ne (include "odradek.initialReplicas" .) "1" }}
odradek/protocol: {{ include "odradek.securityProtocol" . }}
{{- end }}
{{- end }}
