"""Virtual Pis that really boot: a Debian with systemd in a container for each. Needs root."""
