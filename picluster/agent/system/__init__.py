"""The agent's sockets and files, the board's sensors, and the means to cut off a service."""
