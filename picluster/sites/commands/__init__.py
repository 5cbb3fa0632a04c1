"""`picluster certificates`."""
