"""What the container runtime does on a node."""
