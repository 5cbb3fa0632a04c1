"""What the controller calls on a node to examine it."""
