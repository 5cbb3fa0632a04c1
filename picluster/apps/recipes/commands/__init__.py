"""What the parts of `services` share for recipes."""
