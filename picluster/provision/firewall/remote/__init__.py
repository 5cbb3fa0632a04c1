"""What the controller calls on a node to read and test its own firewall."""
