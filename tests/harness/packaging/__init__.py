"""Builds and installs e2d in each of its forms."""
