"""The packet rules of a node, except those of the gate: their file, the rules for containers, and their installation."""
