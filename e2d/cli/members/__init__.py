"""``e2d member`` and ``e2d scale``, and the steps from one node to a cluster."""
