"""restic, the data of services, and the files that belong to backups."""
