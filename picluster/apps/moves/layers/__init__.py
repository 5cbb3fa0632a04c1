"""What containers have written outside their mounts, in a migration from Docker and in an export."""
