"""The commands that list what a store holds."""
