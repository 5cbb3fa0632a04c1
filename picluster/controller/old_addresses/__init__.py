"""Lets the address of a Docker machine float, and gives it back."""
