"""Times the commands that an owner waits for, on a small and a large cluster."""
