"""Manifests of small applications, as YAML."""

_DEPLOYMENT = """---
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME, labels: {set: apps}}
spec:
  replicas: 2
  revisionHistoryLimit: 1
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec: {containers: [{name: main, image: "app:VERSION"}]}
"""
_ACCESSORIES = """---
apiVersion: v1
kind: ServiceAccount
metadata: {name: NAME, labels: {set: apps}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: NAME, labels: {set: apps}}
data: {version: "VERSION"}
---
apiVersion: v1
kind: Service
metadata: {name: NAME, labels: {set: apps}}
spec: {selector: {app: NAME}, ports: [{port: 80}]}
"""
_SECRET = """---
apiVersion: v1
kind: Secret
metadata: {name: NAME, labels: {set: apps}}
stringData: {word: swordfish}
"""
_ROLES = """---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: NAME}
rules: [{apiGroups: [""], resources: [nodes], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: NAME}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: NAME}
subjects: [{kind: ServiceAccount, name: NAME, namespace: SPACE}]
"""
_DATABASE = """---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: main, image: "app:VERSION"}]}
"""
CRON_JOB = """---
apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: "* * * * *"
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      template:
        spec: {restartPolicy: Never, containers: [{name: main, image: app}]}
"""


def deployment(name, version=1):
    """A Deployment of two pods."""
    return _DEPLOYMENT.replace("NAME", name).replace("VERSION", str(version))


def secret(name):
    """A Secret."""
    return _SECRET.replace("NAME", name)


def application(name, version=1):
    """A Deployment with an account, a ConfigMap, a Service and a Secret."""
    rest = _ACCESSORIES.replace("NAME", name).replace("VERSION", str(version))
    return deployment(name, version) + rest + secret(name)


def roles(name, namespace):
    """A ClusterRole for an application, and its binding."""
    return _ROLES.replace("NAME", name).replace("SPACE", namespace)


def database(version):
    """A StatefulSet of one pod."""
    return _DATABASE.replace("VERSION", str(version))


def definition(kind, scope):
    """A CRD whose resources may have any fields."""
    return f"""
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: {kind.lower()}s.example.com}}
spec:
  group: example.com
  scope: {scope}
  names: {{plural: {kind.lower()}s, kind: {kind}}}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema: {{type: object, x-kubernetes-preserve-unknown-fields: true}}
"""


def resource(kind, name, version=1):
    """A resource of such a CRD."""
    return f"""---
apiVersion: example.com/v1
kind: {kind}
metadata: {{name: {name}}}
spec: {{version: {version}}}
"""
