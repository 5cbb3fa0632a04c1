"""Terminal output and arguments that the commands of all packages share."""
