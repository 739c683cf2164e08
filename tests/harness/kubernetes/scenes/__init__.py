"""Common mistakes in a Kubernetes cluster that is never quiet: live, and recorded."""
