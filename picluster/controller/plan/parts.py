"""The parts of a plan, which are the values of `picluster up --only`."""

PARTS = ("system", "packages", "ssh", "network", "agent", "services", "cloud-init")
