"""Packages, scripts and what else is shipped beside the code."""
