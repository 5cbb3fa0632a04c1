"""Copies files between the controller and a running container, for `picluster cp`."""
