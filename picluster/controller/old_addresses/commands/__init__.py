"""The procedures that `up`, `float`, `reset` and `services export` share."""
