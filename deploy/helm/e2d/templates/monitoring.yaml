{{- $name := include "e2d.name" . }}
{{- if (.Values.serviceMonitor).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ quote $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ merge dict (.Values.serviceMonitor.labels | default dict) (include "e2d.labels" . | fromJson) | toJson }}
spec:
  selector:
    matchLabels: {{ include "e2d.selector" . }}
  endpoints:
    # Only the headless Service has this port. It also lists the pods that are not ready.
    - port: api
      relabelings:
        # The alerts expect one job for each cluster, whose name begins with "e2d".
        - {action: replace, targetLabel: job, replacement: "e2d/{{ .Release.Namespace }}/{{ $name }}"}
        # A pod keeps its name, but not its address.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if (.Values.prometheusRule).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ merge dict (.Values.prometheusRule.labels | default dict) (include "e2d.labels" . | fromJson) | toJson }}
spec:
  {{- .Files.Get "files/alerts.yml" | required "the chart lacks files/alerts.yml" | nindent 2 }}
{{- end }}
