"""
Takes snapshots of etcd, keeps them in a store, and fetches them from it.

`service` takes them on schedule, by way of `taking`. What a backup consists of is
defined in `e2d.archive`.
"""
