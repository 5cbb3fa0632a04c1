"""Reads what the plan of ports and links needs from a machine with Docker."""
