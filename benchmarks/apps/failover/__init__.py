"""The downtime of real apps after a power cut, beside their start under Docker."""
