"""Reads the tables that the e2db of the Go original wrote."""
