"""Tables in etcd: their schemas, the changes of their rows, and migrations."""
