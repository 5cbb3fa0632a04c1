"""Root's daemon on each node that has a copy of a volume, or votes on whose copy is current."""
