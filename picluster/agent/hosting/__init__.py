"""The agent's part in running services: what it asks of the executor, maintenance, and users' orders."""
