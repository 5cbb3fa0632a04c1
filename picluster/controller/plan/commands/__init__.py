"""Reads and creates the controller's files from which a plan is made."""
