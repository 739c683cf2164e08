"""Backup agents beside etcds that e2d does not run."""
