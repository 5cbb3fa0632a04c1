"""Asks ports and routes over the network, as their clients do."""
