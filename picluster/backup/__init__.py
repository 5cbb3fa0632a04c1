"""Backups of the services' data by restic, restoring them, and rehearsing that (docs/guides/backup.md).

Each node backs up the services that run on it, started by a systemd timer. A service that has moved goes on with the same
versions. The verbs of this package run on the node too: on the controller they log in and start themselves there.
"""
