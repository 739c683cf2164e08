"""The backup agent: see docs/reference/backups/agent-reference.rst."""
