"""Certificates, TLS, secrets, and the other users of a machine."""
