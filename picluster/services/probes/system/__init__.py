"""The sockets of the probes."""
