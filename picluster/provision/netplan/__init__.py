"""Keeps netplan's files through a power cut during the start of NetworkManager."""
