"""Connections of e2db to real etcds, and their users."""
