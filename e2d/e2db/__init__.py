"""Tables, indexes and transactions on etcd."""
