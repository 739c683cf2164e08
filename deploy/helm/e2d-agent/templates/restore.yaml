{{- if .Values.restore.enabled }}
{{- $configs := include "e2d-agent.checksum" . }}
{{- range .Values.members }}
{{- $member := regexFind "^[^.:]*" . }}
{{- if not (regexMatch "^[a-z0-9][-a-z0-9]*-[0-9]+$" $member) }}
{{- fail (printf "restore.enabled needs members that begin with the name of a StatefulSet's pod, such as etcd-0.etcd-headless:2379, and %s does not" .) }}
{{- end }}
{{- if lookup "v1" "Pod" $.Release.Namespace $member }}
{{- fail (printf "the pod %s may still use its volume: scale its StatefulSet to 0 and wait until the pods are gone, or set restore.enabled=false" $member) }}
{{- end }}
{{- /* A pod's spec cannot change, and a file that is mounted by subPath is never updated. */}}
{{- $spec := include "e2d-agent.pod" (set (pick $ "Values" "Release" "Chart" "Template") "member" $member) }}
{{- $checksum := print $spec $configs | sha256sum }}
{{- $running := lookup "v1" "Pod" $.Release.Namespace (print "restore-" $member) }}
{{- if ne $checksum (dig "metadata" "annotations" "checksum/pod" $checksum $running) }}
{{- fail (printf "the pod restore-%s would keep its old values: upgrade with restore.enabled=false, wait until it is gone, and then set that to true again" $member) }}
{{- end }}
---
apiVersion: v1
kind: Pod
metadata:
  name: restore-{{ $member }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ merge (dict "app.kubernetes.io/name" "e2d-restore") (include "e2d-agent.podLabels" $ | fromJson) (include "e2d-agent.labels" $ | fromJson) | toJson }}
  annotations: {{ merge (dict "checksum/pod" $checksum) ($.Values.podAnnotations | default dict) | toJson }}
spec:
  {{- $spec | trim | nindent 2 }}
{{- end }}
{{- end }}
