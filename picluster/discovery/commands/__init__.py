"""`picluster discover`."""
