"""The packet rules of a node, except those of the gate: the rules for containers, their installation and repair."""
