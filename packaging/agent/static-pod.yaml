# e2d's backup agent on a control plane node of kubeadm: see docs/reference/backups/agent-reference.rst.
# Write /etc/e2d/e2d.yaml, set the image, and copy this file to
# /etc/kubernetes/manifests/e2d-agent.yaml.
apiVersion: v1
kind: Pod
metadata:
  name: e2d-agent
  namespace: kube-system
  labels:
    app.kubernetes.io/name: e2d-agent
spec:
  # etcd listens on the node's loopback address.
  hostNetwork: true
  automountServiceAccountToken: false
  enableServiceLinks: false
  # For the last writes, if the snapshot store is slow.
  terminationGracePeriodSeconds: 90
  securityContext:
    # Only root can read kubeadm's keys. As their owner it needs no capability.
    runAsUser: 0
    runAsGroup: 0
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: e2d
      # Built from packaging/Containerfile. Import it on the node, or name your registry.
      image: localhost/e2d:latest
      imagePullPolicy: IfNotPresent
      args: [run, -c, /etc/e2d/e2d.yaml]
      env:
        # A static pod cannot use a Secret. The file is optional.
        - {name: AWS_SHARED_CREDENTIALS_FILE, value: /etc/e2d/aws-credentials}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
        readOnlyRootFilesystem: true
      # With a small request and no priority class, the kernel kills this pod before etcd.
      # Most of the limit is for drills, which are skipped if it is too low.
      resources:
        requests: {cpu: 50m, memory: 128Mi}
        limits: {memory: 1Gi}
      livenessProbe:
        exec:
          command: [curl, -sS, --fail-with-body, --max-time, "8", --unix-socket,
                    /tmp/e2d.sock, --noproxy, localhost, "http://localhost/healthz"]
        initialDelaySeconds: 30
        periodSeconds: 20
        timeoutSeconds: 10
        failureThreshold: 6
      # If snapshot.file is a directory, mount that too.
      volumeMounts:
        - {name: configuration, mountPath: /etc/e2d, readOnly: true}
        - {name: certificates, mountPath: /etc/kubernetes/pki/etcd, readOnly: true}
        - {name: data, mountPath: /var/lib/e2d}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: configuration
      hostPath: {path: /etc/e2d, type: Directory}
    # The directory, because a mounted file keeps its old content when it is replaced.
    - name: certificates
      hostPath: {path: /etc/kubernetes/pki/etcd, type: Directory}
    # It must belong to root.
    - name: data
      hostPath: {path: /var/lib/e2d, type: DirectoryOrCreate}
    - name: tmp
      emptyDir: {}
