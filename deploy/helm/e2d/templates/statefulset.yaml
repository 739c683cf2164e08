apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "e2d.labels" . }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-peers
  # A lone pod has no quorum, so it never becomes ready.
  podManagementPolicy: Parallel
  # Before the next pod stops, clients reconnect, and e2d removes the members of pods that are gone.
  minReadySeconds: 30
  selector:
    matchLabels: {{ include "e2d.labels" . }}
  template:
    metadata:
      labels: {{ include "e2d.labels" . }}
      annotations:
        checksum/config: {{ include "e2d.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      # A node hands over its leadership and stores the last writes before it stops.
      terminationGracePeriodSeconds: 120
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- range $key, $value := pick .Values "serviceAccountName" "nodeSelector" "tolerations" "affinity" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- if not .Values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels: {{ include "e2d.labels" $ }}
            {{- end }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: e2d
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          env:
            # For the breadcrumb, which must not share a disk with the data, as /tmp may.
            - {name: STATE_DIRECTORY, value: /dev/shm}
          {{- with .Values.store.secret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: api, containerPort: 7981}
          # /healthz asks only e2d, so neither a lost quorum nor a long restore kills a pod.
          startupProbe:
            httpGet: {path: /healthz, port: 7981}
            periodSeconds: 3
            timeoutSeconds: 10
            failureThreshold: 200
          livenessProbe:
            httpGet: {path: /healthz, port: 7981}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: 7981}
            periodSeconds: 3
            timeoutSeconds: 5
            failureThreshold: 2
          volumeMounts:
            - {name: data, mountPath: /var/lib/e2d}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/e2d, readOnly: true}
            {{- if .Values.tls.secret }}
            - {name: tls, mountPath: /etc/e2d-tls, readOnly: true}
            {{- end }}
            {{- if .Values.auth.secret }}
            - {name: auth, mountPath: /etc/e2d-auth, readOnly: true}
            {{- end }}
            {{- if .Values.store.claim }}
            - {name: store, mountPath: /var/backups/e2d}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: config, configMap: {name: {{ quote .Release.Name }}}}
        {{- with .Values.tls.secret }}
        - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- with .Values.auth.secret }}
        - name: auth
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
            items: [{key: {{ quote $.Values.auth.key }}, path: password}]
        {{- end }}
        {{- with .Values.store.claim }}
        - {name: store, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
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
