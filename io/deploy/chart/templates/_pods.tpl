{{/* Text as one word of a shell script. */}}
{{- define "odradek.shellWord" -}}
'{{ replace "'" "'\\''" . }}'
{{- end }}

{{/* The image.  A parent's global.imageRegistry applies unless the values name a registry other than the chart's own. */}}
{{- define "odradek.image" -}}
{{- $repository := .Values.image.repository -}}
{{- $host := regexFind "^([^/]*[.:][^/]*|localhost)/" $repository -}}
{{- $isDefault := eq $repository (index (.Chart.Annotations | default dict) "odradek/image" | default "") -}}
{{- if and (.Values.global).imageRegistry (or $isDefault (not $host)) -}}
{{- $repository = printf "%s/%s" (trimSuffix "/" .Values.global.imageRegistry) (trimPrefix $host $repository) -}}
{{- end -}}
{{ $repository }}:{{ include "odradek.settingValue" (.Values.image.tag | default .Chart.AppVersion) }}
{{- end }}

{{/* The security context of a pod.  OpenShift assigns the ids itself, and refuses the image's id 1000. */}}
{{- define "odradek.securityContext" -}}
{{- $context := deepCopy (.Values.podSecurityContext | default dict) -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- range list "runAsUser" "runAsGroup" "fsGroup" -}}
{{- if eq (get $context . | int) 1000 }}{{ $_ := unset $context . }}{{ end -}}
{{- end -}}
{{- end -}}
{{ toJson $context }}
{{- end }}

{{/*
The metadata and the spec of a pod, up to the `env` list of its container, which the caller may continue.
The argument has `root`, `component`, `resources`, the bash `script`, and the `users` whom a web server admits.
It may have the pod's own `labels` and `annotations`, which take precedence over those of all pods.
The script is part of the pod, not of a ConfigMap, so that a pod keeps it until a rolling update reaches that pod.
*/}}
{{- define "odradek.pod" -}}
{{- $root := .root }}
{{- $values := $root.Values }}
{{- $isNode := eq .component "node" -}}
metadata:
  labels:
    {{- include "odradek.selector" (list $root .component) | nindent 4 }}
    {{- if $isNode }}{{ include "odradek.fixedLabels" $root | nindent 4 }}{{ end }}
    {{- $identity := dict }}
    {{- if and $isNode (hasKey ($values.serviceAccount.annotations | default dict) "azure.workload.identity/client-id") }}
    {{- $identity = dict "azure.workload.identity/use" "true" }}
    {{- end }}
    {{- with mergeOverwrite $identity ($values.commonLabels | default dict) ($values.podLabels | default dict) (.labels | default dict) }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with mergeOverwrite (dict) ($values.podAnnotations | default dict) (.annotations | default dict) }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{ include "odradek.securityContext" $root }}
  {{- range $name, $value := pick $values "nodeSelector" "tolerations" "priorityClassName" }}
  {{- if $value }}
  {{ $name }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  {{- with concat ($values.image.pullSecrets | default list) (($values.global).imagePullSecrets | default list) | uniq }}
  imagePullSecrets:
    {{- range . }}
    - {{ ternary . (dict "name" .) (kindIs "map" .) | toJson }}
    {{- end }}
  {{- end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    {{- with $values.tls.existingSecret }}
    - {name: tls, secret: {secretName: {{ quote . }}}}
    {{- end }}
    {{- if $values.sasl.existingSecret }}
    - name: sasl
      secret:
        secretName: {{ quote $values.sasl.existingSecret }}
        {{- if not (has .component (list "node" "setup")) }}
        items:
          {{- range prepend (.users | default list) $values.sasl.admin | uniq }}
          - {key: {{ quote . }}, path: {{ quote . }}}
          {{- end }}
        {{- end }}
    {{- end }}
    {{- if $isNode }}
    - {name: declared, configMap: {name: {{ include "odradek.fullname" $root }}-declared}}
    {{- with ($values.external.tls).existingSecret }}
    - {name: external-listener-tls, secret: {secretName: {{ quote . }}}}
    {{- end }}
    {{- if not $values.persistence.enabled }}
    - {name: data, emptyDir: {}}
    {{- end }}
    {{- with $values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
    {{- end }}
  containers:
    - name: {{ .component }}
      image: {{ include "odradek.image" $root | quote }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      {{- /* Kubernetes expands $(NAME) in a command, and turns $$ into $. */}}
      command:
        - bash
        - -c
        - |
          {{- $root.Files.Get "files/login.bash" | replace "\r" "" | replace "$" "$$" | nindent 10 }}
          {{- $root.Files.Get (ternary "files/node.bash" "files/client.bash" $isNode) | replace "\r" "" | replace "$" "$$" | nindent 10 }}
          {{- .script | default "" | replace "$" "$$" | nindent 10 }}
        - {{ .component }}
      resources: {{ toJson .resources }}
      terminationMessagePolicy: FallbackToLogsOnError
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: tmp, mountPath: /tmp}
        {{- if $values.tls.existingSecret }}
        - {name: tls, mountPath: /etc/odradek/tls, readOnly: true}
        {{- end }}
        {{- if $values.sasl.existingSecret }}
        - {name: sasl, mountPath: /etc/odradek/sasl, readOnly: true}
        {{- end }}
        {{- if $isNode }}
        - {name: data, mountPath: /var/lib/kafka/data}
        - {name: declared, mountPath: /etc/odradek/declared, readOnly: true}
        {{- if ($values.external.tls).existingSecret }}
        - {name: external-listener-tls, mountPath: /etc/odradek/external-tls, readOnly: true}
        {{- end }}
        {{- with $values.extraVolumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- end }}
      {{- /* With these variables, `kubectl exec POD -- odradek …` needs no options. */}}
      env:
        - {name: ODRADEK_BROKERS, value: {{ include "odradek.nodeAddresses" $root | quote }}}
        - {name: ODRADEK_SECURITY_PROTOCOL, value: {{ include "odradek.securityProtocol" $root }}}
        {{- if $values.tls.existingSecret }}
        - {name: ODRADEK_SSL_TRUSTSTORE_LOCATION, value: /etc/odradek/tls/ca.crt}
        {{- end }}
        {{- if $values.sasl.existingSecret }}
        - {name: ODRADEK_SASL_USERNAME, value: {{ quote $values.sasl.admin }}}
        - {name: ODRADEK_COMMAND_CONFIG, value: /tmp/client.properties}
        {{- end }}
{{- end }}

{{/* A Deployment of one pod, with its service.  The argument is that of "odradek.pod", and the `port`. */}}
{{- define "odradek.server" -}}
{{- $metadata := include "odradek.metadata" (list .root .component (print "-" .component)) }}
{{- $selector := include "odradek.selector" (list .root .component) -}}
apiVersion: apps/v1
kind: Deployment
metadata: {{- $metadata | nindent 2 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    {{- $script := printf "serve() {\n%s\n}\nrestart_on_change serve" .script }}
    {{- include "odradek.pod" (set . "script" $script) | nindent 4 }}
          ports: [{name: http, containerPort: {{ .port }}}]
          readinessProbe: {tcpSocket: {port: http}, periodSeconds: 2}
---
apiVersion: v1
kind: Service
metadata: {{- $metadata | nindent 2 }}
spec:
  selector: {{- $selector | nindent 4 }}
  ports: [{name: web, port: {{ .port }}, targetPort: http}]
{{- end }}

{{/* Lines of a script that put the options of the registry or the console into "$@".  The argument is (list $ VALUES). */}}
{{- define "odradek.webOptions" -}}
{{- $values := (first .).Values -}}
set -- {{- range (last .).extraArgs }} {{ include "odradek.shellWord" . }}{{ end }}
{{- if $values.tls.existingSecret }}
set -- "$@" --https-cert=/etc/odradek/tls/tls.crt --https-key=/etc/odradek/tls/tls.key
{{- end }}
{{- if (last .).users }}
logins_of {{ prepend (last .).users $values.sasl.admin | uniq | join " " }} >/tmp/users
set -- "$@" --users=/tmp/users
{{- end }}
{{- if and (last .).plainHttp (not (last .).users) }}
set -- "$@" --plain-http
{{- end }}
{{- end }}
