"""Drills: cut the holder of an address on purpose, and measure the outage."""
