"""Reads, checks and extends bbolt files, the format of etcd's database."""
