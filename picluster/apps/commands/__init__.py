"""The commands of `picluster services` that add and remove apps."""
