"""`picluster spread`."""
