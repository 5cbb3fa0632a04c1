"""The decisions of the container runtime."""
