"""Switched outlets, fencing, reboots in an order that keeps addresses available, and drills."""
