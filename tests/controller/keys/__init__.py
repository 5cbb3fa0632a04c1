"""Compares nodes that have a history of edits with fresh cards, for each key of the inventory."""
