"""Applications keep working while their cluster changes."""
