"""How the controller brings data into a service's volume, edits it, or accepts an older copy."""
