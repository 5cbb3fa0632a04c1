"""Where a node keeps the logs of containers."""

LOGS = "/var/lib/picluster-logs"
"""The folder of the logs. It is not below /var/log, which many owners of Pis keep in a little memory."""
ALLOWANCES = "/var/lib/picluster/log-allowances"
"""A container whose Compose file sets an allowance has a file here, with that number of megabytes."""
USUAL_ALLOWANCE_MB = 10


def log_path(service: str) -> str:
    """Return the path of the container's log file on a node."""
    return f"{LOGS}/{service}.log"
