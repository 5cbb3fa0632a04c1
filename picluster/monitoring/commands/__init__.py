"""`picluster doctor`, `events`, `availability` and `logs`."""
