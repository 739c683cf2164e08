# The configuration of e2d.service. Use the same file on all machines of a cluster.
#
#   man e2d.yaml                             all keys
#   e2d config check -c /etc/e2d/e2d.yaml    check this file
#   systemctl enable --now --no-block e2d    start
apiVersion: e2d.crit.sh/v1beta1
kind: Configuration
dataDir: /var/lib/e2d

# How many members the cluster has: 3 or 5, or 1 for a machine that stays alone. e2d does
# not start until you have chosen, since clusters that were created apart can't be merged.
requiredClusterSize: CHOOSE

# Nodes with another name are never joined, and their backups never restored.
#cluster:
#  name: orders

# Where the machines of the cluster are. They need TCP ports 2379, 2380 and 7980, and UDP
# port 7980, of each other.
#discovery:
#  initialPeers: ["10.0.2.15:7980", "10.0.2.16:7980", "10.0.2.17:7980"]

# Mutual TLS. Without it, everybody who reaches this machine can read and change the data.
# `e2d certs init --cert-dir /etc/e2d/pki` makes the CA. Copy it to the other machines, and
# on each: chown -R e2d: /etc/e2d/pki
#caCert: /etc/e2d/pki/ca.crt
#caKey: /etc/e2d/pki/ca.key

# Backups, in S3 or in a directory that all machines share and the user e2d may write to.
#snapshot:
#  file: s3://backups/orders/
