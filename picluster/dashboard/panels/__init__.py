"""The panels of the dashboard. Each turns a snapshot into lines of a given width."""
