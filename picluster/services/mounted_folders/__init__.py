"""Brings the folders that apps mount from the owner's computer to their volumes, and tells what does not arrive."""
