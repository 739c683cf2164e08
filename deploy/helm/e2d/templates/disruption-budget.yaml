{{- $name := include "e2d.name" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "e2d.labels" . }}
spec:
  # Unlike maxUnavailable, this still counts the members that `kubectl scale` has stopped.
  minAvailable: {{ sub .Values.replicas 1 }}
  selector:
    matchLabels: {{ include "e2d.selector" . }}
