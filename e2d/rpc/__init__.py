"""
etcd's gRPC API, without an event loop: for the daemon's client and for `e2d.e2db`.
"""
