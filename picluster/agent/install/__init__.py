"""What `picluster up` installs for the agent and the companion."""
