"""`picluster agent`, `companion` and `reload`, and how other commands reach an agent."""
