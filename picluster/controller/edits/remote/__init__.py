"""The part of a node in edits of the inventory that concern data."""
