"""What the controller calls on a node to update its system."""
