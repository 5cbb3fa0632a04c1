"""HAProxy's sockets, the draining of the front door, and certificates on disk."""
