"""Clients and applications that use a cluster during a test."""
