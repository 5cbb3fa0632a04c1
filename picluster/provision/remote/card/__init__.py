"""A card that is full: what uses its space, and how space is freed without needing any."""
