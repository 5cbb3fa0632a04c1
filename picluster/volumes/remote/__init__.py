"""What the controller calls on a node for its volumes, and the readers that the node's own programs share with it."""
