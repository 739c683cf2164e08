{{- define "e2d-agent.name" -}}
{{- $suffix := contains "/charts/" .Template.BasePath | ternary (print "-" .Chart.Name) "" }}
{{- .Values.fullnameOverride | default (print .Release.Name $suffix) }}
{{- end }}

{{- /* The Secret with the agents' files. Users and other charts often have one with the plain name. */}}
{{- define "e2d-agent.secret" -}}
{{ include "e2d-agent.name" . }}-e2d-config
{{- end }}

{{- define "e2d-agent.selector" -}}
{{- dict "app.kubernetes.io/name" "e2d-agent" "app.kubernetes.io/instance" (include "e2d-agent.name" .) | toJson }}
{{- end }}

{{- define "e2d-agent.labels" -}}
{{- merge (include "e2d-agent.selector" . | fromJson) (.Values.commonLabels | default dict) | toJson }}
{{- end }}

{{- /* The name of etcd's StatefulSet. Its pods and Services must give one name: a restore refuses backups with another. */}}
{{- define "e2d-agent.etcd" -}}
{{- $host := regexFind "^[a-z][^.:]*" (first .Values.members | default "") }}
{{- regexReplaceAll "-([0-9]+|headless)$" $host "" | default "etcd" }}
{{- end }}

{{- /*
The pods' labels, without the selector's. The network policy of Bitnami's chart (templates/networkpolicy.yaml) admits
NAME-client, and under APISIX's chart 3 nothing else. That one shortens the label to the 63 characters of a key.
*/}}
{{- define "e2d-agent.podLabels" -}}
{{- $client := include "e2d-agent.etcd" . | trunc 56 | trimSuffix "-" | printf "%s-client" }}
{{- merge dict (.Values.podLabels | default dict) (dict $client "true") | toJson }}
{{- end }}

{{- define "e2d-agent.defaults" -}}
apiVersion: e2d.crit.sh/v1beta1
kind: BackupAgent
# The name that e2d's own chart gives the cluster when it takes that StatefulSet over.
cluster: {name: "{{ include "e2d-agent.etcd" . }}.{{ .Release.Namespace }}"}
dataDir: /var/lib/e2d/data
# For the probes, over IPv4 or IPv6.
api: {addr: "[::]:7981"}
acknowledged: [E2D-W33 api.addr]
snapshot:
  file: {{ .Values.store.url | default "file:///var/backups/e2d/" | quote }}
  {{- if .Values.store.keySecret }}
  encryption: true
  {{- end }}
{{- if .Values.tls.secret }}
caCert: /etc/e2d-tls/ca
{{- if .Values.tls.cert }}
certs:
  client: {cert: /etc/e2d-tls/cert, key: /etc/e2d-tls/key}
{{- end }}
{{- end }}
{{- if .Values.auth.secret }}
etcd:
  auth: {user: {{ quote .Values.auth.user }}, passwordFile: /etc/e2d-auth/password}
{{- end }}
{{- end }}

{{- /* Each agent's e2d.yaml, under the name of its pod. */}}
{{- define "e2d-agent.configs" -}}
{{- $defaults := include "e2d-agent.defaults" . | fromYaml }}
{{- $all := mergeOverwrite (deepCopy $defaults) (deepCopy .Values.config) }}
{{- $_ := concat $defaults.acknowledged $all.acknowledged | uniq | set $all "acknowledged" }}
{{- if .Values.store.keySecret }}
{{- $others := $all.snapshot.keyFiles | default list | toStrings }}
{{- $_ := append $others "/etc/e2d-store/backup.key" | set $all.snapshot "keyFiles" }}
{{- end }}
{{- range $ordinal, $address := .Values.members }}
{{ include "e2d-agent.name" $ }}-{{ $ordinal }}: |
  {{- set $all "clientAddr" $address | toYaml | nindent 2 }}
{{- end }}
{{- end }}

{{- /* More people may read a pod than a Secret. derivePassword is scrypt, so a password is slow to guess from it. */}}
{{- define "e2d-agent.checksum" -}}
{{- derivePassword 1 "maximum" (include "e2d-agent.configs" .) (include "e2d-agent.name" .) .Release.Namespace | sha256sum }}
{{- end }}

{{- /* Not empty if the values neither name a key for the backups nor say whether to encrypt them. */}}
{{- define "e2d-agent.lacksKey" -}}
{{- $snapshot := .Values.config.snapshot | default dict }}
{{- if and (kindIs "invalid" $snapshot.encryption) (not (or .Values.store.keySecret $snapshot.keyFiles $snapshot.passphraseFile)) }}yes{{ end }}
{{- end }}

{{- /* The data of the ConfigMap of 1.6, as JSON, while a pod needs it to start again. Otherwise nothing. */}}
{{- define "e2d-agent.formerConfig" -}}
{{- $name := include "e2d-agent.name" . }}
{{- $namespace := .Release.Namespace }}
{{- with (lookup "v1" "ConfigMap" $namespace $name).data }}
{{- $volumes := lookup "apps/v1" "StatefulSet" $namespace $name | dig "spec" "template" "spec" "volumes" list }}
{{- range until (len .) }}
{{- $volumes = lookup "v1" "Pod" $namespace (printf "%s-%d" $name .) | dig "spec" "volumes" list | concat $volumes }}
{{- end }}
{{- $isMounted := false }}
{{- range $volumes }}
{{- $isMounted = or $isMounted (and (eq .name "config") (hasKey . "configMap")) }}
{{- end }}
{{- ternary (toJson .) "" $isMounted }}
{{- end }}
{{- end }}
