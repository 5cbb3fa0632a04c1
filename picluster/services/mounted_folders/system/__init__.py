"""Reads a mounted folder on the owner's computer, and the program that is sent to the node which has its volume."""
