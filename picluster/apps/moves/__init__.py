"""Moves apps from a machine with Docker to the Pis, and back."""
