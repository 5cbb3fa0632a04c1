"""Reads a node's own firewall, and tests it with packets from other nodes."""
