"""Makes the parts that take, test and restore backups."""
