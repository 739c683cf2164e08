"""Compares the store with the backups that the cluster knows it had."""
