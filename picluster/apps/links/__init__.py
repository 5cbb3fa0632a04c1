"""Finds where the settings of apps name other containers, and tells what a move makes of each port and link."""
