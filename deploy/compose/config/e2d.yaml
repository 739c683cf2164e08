# The configuration of all three nodes. docs/reference/configuration.rst has the other keys.
apiVersion: e2d.crit.sh/v1beta1
requiredClusterSize: 3
# A container keeps its name, but not its address.
advertise: "{host}"
discovery:
  initialPeers: ["etcd-0:7980", "etcd-1:7980", "etcd-2:7980"]
snapshot:
  file: file:///var/backups/e2d/
recovery:
  # If two volumes are lost, restore from the third or from the backups, whichever is newer.
  mode: survivor
