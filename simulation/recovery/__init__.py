"""Simulated clusters that are lost and restored. Start reading at ``scenarios``."""
