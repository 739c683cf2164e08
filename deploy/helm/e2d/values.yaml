# See docs/guide/setup/helm.rst. The StatefulSet and the client Service have the release's name.

# 1, 3, 5, 7 or 9. Before you lower it, run `e2d scale` in a pod.
replicas: 3

image:
  repository: localhost/e2d
  tag: latest
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Each pod's volume. Kubernetes does not let an upgrade change these.
storage:
  # Defragmentation, drills and restores need room for copies of the database.
  size: 10Gi
  # Empty: the default class.
  className: ""

# There is no limit, since etcd's memory grows with its data.
resources:
  requests: {cpu: 100m, memory: 384Mi}

# Where the backups go. Each release needs a place of its own.
store:
  # Such as s3://bucket/path/ or az://container/path/, with the final slash.
  url: ""
  # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID.
  secret: ""
  # In place of url: a PersistentVolumeClaim that all pods can mount at once.
  claim: ""

tls:
  # A Secret with the files that `e2d init` wrote to node/pki. Set it when you install.
  secret: ""

auth:
  # A Secret with root's password. It switches etcd's authentication on.
  secret: ""
  key: password

# Further keys of e2d.yaml. They override the chart's; `acknowledged` and `certs.altNames` add to them.
config: {}

clusterDomain: cluster.local
# An existing account, for a store that knows pods by it. e2d never calls Kubernetes.
serviceAccountName: ""
# Set the three IDs to null where the platform assigns them.
podSecurityContext:
  runAsUser: 7980
  runAsGroup: 7980
  fsGroup: 7980
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
podAnnotations: {}
nodeSelector: {}
tolerations: []
# Empty: the pods prefer different machines and zones.
affinity: {}
