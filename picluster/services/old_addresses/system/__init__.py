"""Changes the address of the Pi on which it runs."""
