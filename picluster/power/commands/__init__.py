"""`picluster power`, `reboot`, `shutdown` and `drill`."""
