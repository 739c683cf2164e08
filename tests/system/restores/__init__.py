"""Clusters come back from their backups, or from a survivor."""
