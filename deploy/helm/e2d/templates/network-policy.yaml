{{- if (.Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "e2d.name" . | quote }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "e2d.labels" . }}
spec:
  podSelector:
    matchLabels: {{ include "e2d.selector" . }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 2379}, {port: 2380}, {port: 7980}, {port: 7980, protocol: UDP}, {port: 7981}]
      from:
        - podSelector:
            matchLabels: {{ include "e2d.selector" . }}
    - ports: [{port: 2379}]
      from: {{ .Values.networkPolicy.clientsFrom | default (list (dict "podSelector" dict)) | toJson }}
    - ports: [{port: 7981}]
      from: {{ .Values.networkPolicy.metricsFrom | default (list (dict "namespaceSelector" dict)) | toJson }}
{{- end }}
