"""`picluster watch` and `status`."""
