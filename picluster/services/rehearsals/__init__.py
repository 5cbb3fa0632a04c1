"""Second copies of services, which try a backup, an update or a takeover without touching the first one."""
