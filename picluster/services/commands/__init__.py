"""`picluster services`, `maintenance` and `executor`."""
