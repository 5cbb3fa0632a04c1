"""`picluster demo`, `lab` and `simulate`."""
