"""Proves a move: it observes apps before and after, and names what differs."""
