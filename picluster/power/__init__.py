"""Reboots, shutdowns and power outlets, in an order that keeps addresses available."""
