"""Frozen values that all packages share. They import no other package but `errors`."""
