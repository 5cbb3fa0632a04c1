"""The steps that change a node, each with the way to undo it."""
