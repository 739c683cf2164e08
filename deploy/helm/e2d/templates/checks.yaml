{{- /* Refuses what would harm the cluster. It renders nothing. */}}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $replicas := int .Values.replicas }}

{{- /* A pod's label has 63 characters for the name and a hash. */}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) }}
{{- fail "the release's name must begin with a letter, and have no dots and at most 52 characters" }}
{{- end }}
{{- range list "requiredClusterSize" "advertise" "overrideName" "dataDir" "clientAddr" "peerAddr" "gossipAddr" "api" }}
{{- if hasKey $.Values.config . }}
{{- fail (printf "config.%s cannot be set, because the chart depends on it" .) }}
{{- end }}
{{- end }}
{{- if dig "snapshot" "file" "" .Values.config }}
{{- fail "set store.url or store.claim instead of config.snapshot.file" }}
{{- end }}
{{- if and .Values.store.url .Values.store.claim }}
{{- fail "set only one of store.url and store.claim" }}
{{- end }}
{{- if hasPrefix "file:" (.Values.store.url | default "") }}
{{- fail "a directory in a pod is lost with that pod: set store.claim instead of store.url" }}
{{- end }}

{{- with lookup "v1" "ConfigMap" $namespace $name }}
{{- $old := dig "data" "e2d.yaml" "" . | fromYaml }}
{{- $migrates := or (dig "certs" "migration" "" $old) (dig "certs" "migration" "" $.Values.config) }}
{{- if and $old (ne (empty $old.caCert) (empty $.Values.tls.secret)) (not $migrates) }}
{{- fail "this upgrade would switch TLS on or off, and restarted pods could not reach the others: keep tls.secret as it was, or follow docs/guide/security/switching-to-tls.rst with config.certs.migration" }}
{{- end }}
{{- $enables := include "e2d.config" $ | fromYaml | dig "etcd" "auth" "enable" false }}
{{- if and $old $enables (not (dig "etcd" "auth" "" $old)) }}
{{- fail "the first restarted pod would switch authentication on, and lock the others out: upgrade with --set config.etcd.auth.enable=false, wait for the rollout, and then set it to true" }}
{{- end }}
{{- end }}

{{- /* Only a voter is ready. Kubernetes would stop these pods together with one that stays. */}}
{{- $voters := list }}
{{- range $ordinal := untilStep $replicas 9 1 }}
{{- $pod := printf "%s-%d" $name $ordinal }}
{{- range lookup "v1" "Pod" $namespace $pod | dig "status" "conditions" list }}
{{- if and (eq .type "Ready") (eq .status "True") }}
{{- $voters = append $voters (print "pod/" $pod) }}
{{- end }}
{{- end }}
{{- end }}
{{- if $voters }}
{{- fail (join "\n" (list
  (printf "replicas=%d would stop pods that still vote. Run these commands, and then repeat the upgrade:" $replicas)
  (printf "  kubectl -n %s exec %s-0 -- e2d scale %d --yes" $namespace $name $replicas)
  (printf "  kubectl -n %s wait --for=condition=Ready=false --timeout=5m %s" $namespace (join " " $voters))
)) }}
{{- end }}
