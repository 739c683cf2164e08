{{- $name := include "e2d.name" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "e2d.labels" . }}
data:
  e2d.yaml: |
    {{- include "e2d.config" . | nindent 4 }}
