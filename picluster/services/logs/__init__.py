"""The logs of containers: a file for each, which conmon writes and `picluster-step` keeps within its allowance."""
