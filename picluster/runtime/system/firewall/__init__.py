"""Loads the node's packet rules, some of which depend on the containers that run."""
