"""`picluster volumes` and `replicator`."""
