"""Builds a data directory from a backup, or from the data of a survivor."""
