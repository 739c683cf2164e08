"""Reads what keys were, from etcd or from the backups, and puts them back."""
