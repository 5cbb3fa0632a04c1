"""The machine with Docker."""
