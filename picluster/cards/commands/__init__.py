"""`picluster image`."""
