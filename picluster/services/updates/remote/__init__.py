"""What the controller asks a node beside a running trial."""
