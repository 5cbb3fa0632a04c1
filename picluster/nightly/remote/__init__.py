"""What the nightly run calls on the nodes."""
