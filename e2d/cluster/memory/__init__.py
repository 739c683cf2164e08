"""State that a node keeps in memory between turns of its control loop."""
