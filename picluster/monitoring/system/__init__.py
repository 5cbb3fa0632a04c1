"""What touches the world: requests to other nodes."""
