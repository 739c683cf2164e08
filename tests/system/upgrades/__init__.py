"""Upgrades of e2d and of etcd, and the way back."""
