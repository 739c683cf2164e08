"""Real daemons and agents, alone and in clusters."""
