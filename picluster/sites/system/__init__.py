"""HAProxy's sockets, the draining of the reverse proxy, and certificates on disk."""
