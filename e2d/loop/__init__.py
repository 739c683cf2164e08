"""The loop of a node: observe, decide, act. Start with `e2d.loop.service`."""
