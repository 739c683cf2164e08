"""Stores of objects, and how they are listed. They never talk to etcd."""
