"""Scheduled commands. Each node that can run an app has a systemd timer for them, but only the app's node runs them."""
