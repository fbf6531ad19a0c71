{{- $name := include "odradek.fullname" . }}
{{- $metadata := include "odradek.metadata" (list . "node" "") }}
{{- $selector := include "odradek.selector" (list . "node") -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
  annotations: {{ toJson .Values.serviceAccount.annotations }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- $metadata | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready without a quorum, so all start together.  An update still replaces one at a time.
  podManagementPolicy: Parallel
  {{- if gt (int .Values.replicas) 1 }}
  minReadySeconds: {{ dig "minReadySeconds" 35 (pick .Values "minReadySeconds") | int }}
  {{- end }}
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
      {{- include "odradek.fixedLabels" . | nindent 6 }}
  template:
    {{- include "odradek.pod" (dict "root" . "component" "node" "resources" .Values.resources) | nindent 4 }}
            - {name: CLUSTER_ID, value: {{ include "odradek.clusterId" . | quote }}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- if .Values.external.enabled }}
            {{- $external := .Values.external }}
            {{- $addresses := list }}
            {{- range $id := until (int .Values.replicas) }}
            {{- $host := "$(HOST_IP)" }}
            {{- if lt $id (len $external.hosts) }}{{ $host = index $external.hosts $id }}{{ end }}
            {{- $port := ternary (add $external.firstNodePort $id) 9094 (eq $external.type "NodePort") }}
            {{- $addresses = append $addresses (printf "%s:%d" $host $port) }}
            {{- end }}
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: EXTERNAL_ADDRESSES, value: {{ join " " $addresses | quote }}}
            {{- end }}
            {{- with .Values.bucket.existingSecret }}
            - {name: BUCKET_SECRET, valueFrom: {secretKeyRef: {name: {{ quote . }}, key: secret}}}
            {{- if not (hasPrefix "gs:" $.Values.bucket.url) }}
            - {name: BUCKET_ID, valueFrom: {secretKeyRef: {name: {{ quote . }}, key: id}}}
            {{- end }}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          args: {{- include "odradek.settings" . | trim | nindent 12 }}
          ports:
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            {{- if .Values.external.enabled }}
            - {name: external, containerPort: 9094}
            {{- end }}
            - {name: broker, containerPort: 9095}
            - {name: http, containerPort: 9404}
          # After a crash, the recovery of large logs may take half an hour.
          # A node without a volume gets its topics and users before the service leads clients to it.
          {{- $probe := list "bash" "-c" (.Files.Get "files/started.bash" | replace "\r" "") "probe" (include "odradek.nodeDomain" .) }}
          {{- if not .Values.persistence.enabled }}{{ $probe = append $probe "/tmp/applied" }}{{ end }}
          startupProbe: {exec: {command: {{ toJson $probe }}}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 900}
          livenessProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6}
          # A node is ready when it has caught up, so that the next one can be stopped.
          readinessProbe: {httpGet: {path: /readyz, port: http}, periodSeconds: 2, timeoutSeconds: 5}
      serviceAccountName: {{ quote $name }}
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels: {{- $selector | nindent 20 }}
            {{- end }}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ quote .Values.persistence.size }}}}
        {{- /* The class of a claim cannot change, so a parent's global class is only for a new installation. */}}
        {{- $class := (.Values.global).storageClass | default (.Values.global).defaultStorageClass }}
        {{- range lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "volumeClaimTemplates" list }}
        {{- $class = .spec.storageClassName }}
        {{- end }}
        {{- with .Values.persistence.storageClass | default $class }}
        storageClassName: {{ quote . }}
        {{- end }}
  {{- end }}
{{- if and .Values.disruptionBudget.enabled (gt (int .Values.replicas) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- $metadata | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
{{- end }}
