"""Runs rehearsals on a node."""
