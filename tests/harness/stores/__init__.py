"""Servers of S3 and Azure, and faulty ways to them."""
