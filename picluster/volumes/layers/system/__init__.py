"""Looks at the layers in a volume."""
