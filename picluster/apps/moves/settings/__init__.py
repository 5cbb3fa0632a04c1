"""Compares the settings of Docker's containers with their Compose files, and corrects the files."""
