"""`picluster check`, and how every command finds the inventory."""
