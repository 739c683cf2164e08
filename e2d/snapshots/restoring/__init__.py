"""Builds an etcd data directory from a backup, or from a surviving member's data."""
