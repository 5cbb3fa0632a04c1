"""Checks of services for `picluster doctor`."""
