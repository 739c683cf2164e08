"""Copies backups from one store to another, without decrypting them."""
