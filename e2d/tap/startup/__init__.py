"""The top-level service, and what it needs first: configuration and address."""
