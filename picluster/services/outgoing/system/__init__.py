"""The cache of what is known about the files that leave this computer."""
