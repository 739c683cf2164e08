"""Conditions, the choice of an index for them, and the reading of the rows."""
