"""`picluster lights`, `picluster identify`."""
