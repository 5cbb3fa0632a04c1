"""The logs of containers: a file for each, which conmon writes and the runtime keeps within its allowance."""
