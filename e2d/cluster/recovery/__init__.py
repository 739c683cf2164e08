"""How a lost cluster comes back. Start reading at `e2d.cluster.recovery.rules`."""
