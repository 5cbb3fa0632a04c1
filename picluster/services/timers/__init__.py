"""Timed commands. Each node that can run an app has a systemd timer for them, and only the app's node runs the command."""
