"""The sockets of the witness."""
