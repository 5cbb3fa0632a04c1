"""Resizes the files of volumes, and watches them."""
