"""Docker Compose files: what becomes of them in an inventory, and what has no place there."""
