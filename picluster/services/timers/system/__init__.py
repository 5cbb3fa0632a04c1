"""Runs timed commands on a node, and keeps their results."""
