{{- $name := include "e2d.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "e2d.labels" . }}
  annotations: {{ include "e2d.checksums" . }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # A lone pod has no quorum, so it never becomes ready.
  podManagementPolicy: Parallel
  # Before the next pod stops, clients reconnect, and e2d removes the members of pods that are gone.
  minReadySeconds: 30
  selector:
    matchLabels: {{ include "e2d.selector" . }}
  template:
    {{- include "e2d.pod" . | trim | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
