"""Facts about this machine: its system, its mounts, and the CAs that it trusts."""
