{{- define "e2d.labels" -}}
{app.kubernetes.io/name: e2d, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "e2d.defaults" -}}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $peers := printf "%s-peers.%s.svc.%s" $name $namespace .Values.clusterDomain -}}
apiVersion: e2d.crit.sh/v1beta1
# A pod may get the former address of another release's pod.
cluster: {name: "{{ $name }}.{{ $namespace }}"}
dataDir: /var/lib/e2d/data
requiredClusterSize: {{ .Values.replicas }}
advertise: "{host}.{{ $peers }}"
discovery:
  initialPeers:
    {{- range until (int .Values.replicas) }}
    - {{ $name }}-{{ . }}.{{ $peers }}:7980
    {{- end }}
# For the probes.
api: {addr: "0.0.0.0:7981"}
acknowledged: [E2D-W33 api.addr]
# Pods return sooner than machines, and `kubectl scale` tells e2d nothing.
membership: {keepSeat: 5m}
{{- if or .Values.store.url .Values.store.claim }}
recovery: {mode: survivor}
snapshot:
  file: {{ .Values.store.url | default "file:///var/backups/e2d/" | quote }}
  {{- if .Values.tls.secret }}
  encryption: true
  keyFiles: /etc/e2d-tls/escrow.pub
  {{- end }}
{{- end }}
{{- if .Values.tls.secret }}
caCert: /etc/e2d-tls/ca.crt
caKey: /etc/e2d-tls/ca.key
certs:
  clientCommonName: e2d
  jsonGateway: true
  altNames:
    - {{ quote $name }}
    - {{ $name }}.{{ $namespace }}
    - {{ $name }}.{{ $namespace }}.svc
    - {{ $name }}.{{ $namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}
{{- if .Values.auth.secret }}
etcd:
  auth: {enable: true, rootPasswordFile: /etc/e2d-auth/password}
{{- end }}
{{- end }}

{{- define "e2d.config" -}}
{{- $defaults := include "e2d.defaults" . | fromYaml }}
{{- $all := mergeOverwrite (deepCopy $defaults) (deepCopy .Values.config) }}
{{- $_ := concat $defaults.acknowledged $all.acknowledged | uniq | set $all "acknowledged" }}
{{- if .Values.tls.secret }}
{{- $_ := concat $defaults.certs.altNames $all.certs.altNames | uniq | set $all.certs "altNames" }}
{{- end }}
{{- toYaml $all }}
{{- end }}
