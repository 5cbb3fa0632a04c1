"""What the controller calls on a node to read, replace and delete the data in volumes."""
