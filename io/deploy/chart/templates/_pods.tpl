{{/* Text as one word of a shell script. */}}
{{- define "odradek.shellWord" -}}
'{{ replace "'" "'\\''" . }}'
{{- end }}

{{/*
The metadata and the spec of a pod, up to the `env` list of its container, which the caller may continue.
The argument has `root`, `component`, `resources`, the bash `script`, and the `users` whose passwords the pod needs.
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
    {{- with $values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with $values.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{ toJson $values.podSecurityContext }}
  {{- range $name, $value := pick $values "nodeSelector" "tolerations" "priorityClassName" }}
  {{- if $value }}
  {{ $name }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  {{- with $values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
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
        items:
          {{- range prepend (.users | default list) $values.sasl.admin | uniq }}
          - {key: {{ quote . }}, path: {{ quote . }}}
          {{- end }}
    {{- end }}
    {{- if $isNode }}
    {{- if not $values.persistence.enabled }}
    - {name: data, emptyDir: {}}
    {{- end }}
    {{- with $values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
    {{- end }}
  containers:
    - name: {{ .component }}
      image: {{ printf "%s:%s" $values.image.repository ($values.image.tag | default $root.Chart.AppVersion) | quote }}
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
    {{- include "odradek.pod" . | nindent 4 }}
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
{{- if $values.sasl.existingSecret }}
logins_of {{ prepend (last .).users $values.sasl.admin | uniq | join " " }} >/tmp/users
set -- "$@" --users=/tmp/users
{{- end }}
{{- end }}
