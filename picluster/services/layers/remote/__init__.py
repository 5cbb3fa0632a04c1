"""What the controller calls on a node for the layers of containers."""
