{{- $name := include "e2d-agent.name" . }}
{{- $labels := include "e2d-agent.labels" . }}
{{- $selector := include "e2d-agent.selector" . }}
{{- $metadata := dict "name" $name "namespace" .Release.Namespace "labels" (fromJson $labels) | toJson }}
{{- with include "e2d-agent.formerConfig" . }}
# Unchanged, for the pods of the chart of 1.6. The first upgrade after their end deletes it.
apiVersion: v1
kind: ConfigMap
metadata: {{ $metadata }}
data: {{ . }}
{{- end }}
---
# It may hold passwords, keys and the URLs of hooks.
apiVersion: v1
kind: Secret
metadata: {{ set (fromJson $metadata) "name" (include "e2d-agent.secret" .) | toJson }}
data:
  {{- range $pod, $file := include "e2d-agent.configs" . | fromYaml }}
  {{ $pod }}: {{ b64enc $file | quote }}
  {{- end }}
---
apiVersion: v1
kind: Service
metadata: {{ $metadata }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $selector }}
  ports:
    - {name: api, port: 7981}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ $metadata }}
spec:
  replicas: {{ len .Values.members }}
  serviceName: {{ quote $name }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ $selector }}
  template:
    metadata:
      labels: {{ merge (include "e2d-agent.podLabels" . | fromJson) (fromJson $labels) | toJson }}
      annotations: {{ merge (dict "checksum/config" (include "e2d-agent.checksum" .)) (.Values.podAnnotations | default dict) | toJson }}
    spec:
      {{- include "e2d-agent.pod" . | trim | nindent 6 }}
      {{- if not .Values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {{ $selector }}}}
      {{- end }}
