"""Reads and writes the files. The controller and the node use the same code for their sides."""
