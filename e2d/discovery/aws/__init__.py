"""Finds instances of EC2, by their Auto Scaling group or by their tags."""
