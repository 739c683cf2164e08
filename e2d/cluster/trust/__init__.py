"""When etcd is restarted for a changed CA file, and how the CA is rotated."""
