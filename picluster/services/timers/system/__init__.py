"""Runs scheduled commands on a node, and keeps their results."""
