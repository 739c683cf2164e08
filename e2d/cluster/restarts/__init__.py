"""Rolling restarts: which node restarts its etcd, and when."""
