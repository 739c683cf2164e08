"""Runs drills, which test backups by restoring them into a scratch etcd."""
