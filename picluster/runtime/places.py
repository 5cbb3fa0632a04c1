"""The paths, addresses and annotations that the runtime shares with units and daemons. Files in /run outlast an upgrade."""

PYTHON = "/opt/picluster/bin/python3"
"""picluster's full installation. Only rare steps need it, and no stop depends on it."""
PERMITS = "/run/picluster-executor/leases"
ANSWER_MARK = "/run/picluster/answered.{}"
"""`picluster.core.model.service_notes.answer_mark_name` describes it."""
SILENCE_MARK = "/run/picluster/unanswered.{}"
RUN_BEGAN = "/run/picluster-began.{}"
"""When Podman has started the container, as CLOCK_BOOTTIME in nanoseconds."""
NOTES = "/run/picluster-notes"
CONTAINER_MARK = "/run/picluster-container.{}"
"""Exists while Podman may have the container, and is empty until its stop is requested."""
FAILED_STARTS = "/run/picluster-failed-starts.{}"
"""How many starts in a row have failed, for a container that may skip its layer."""
VERSION_STAMP = "/var/lib/picluster/stamps/version-{}"
CONMON_PID = "/run/picluster-conmon.{}"
HEALTH = "/run/picluster-health.{}"
LINKS_STATE = "/run/picluster-links"
"""For each service: the .pid and the .hosts of its name server, the links that are .applied, the .network with its tunnel,
and how the node's packet rules know its packets .on-node."""
UPDATES = "/var/lib/picluster/updates"
UPDATER = (PYTHON, "-m", "picluster.services.updates.system.program")
SKIPPED = 1
FAILED = 255
"""The exit code by which a start condition fails its unit. Any lower one only skips the start (man 5 systemd.service)."""
PINS = "/run/picluster-mounts"
"""For each container, the mount points that Podman gets in place of paths that containers can change."""
INSIDE = "/./"
"""The separator that tells the runtime where a volume ends. No symbolic link is followed in the path behind it."""
READ_ONLY_SEED = "picluster.read-only"
"""A header of the archive of a `Seed`."""
LINKS = "/var/lib/picluster/links"
"""`picluster.runtime.rules.links` describes this file."""
NAME_SERVER = "127.0.0.11"
"""The address that Docker's name server has, which many configurations of nginx name."""
GATEWAY = "10.88.0.1"
"""The node, seen from a container in Podman's default network. Podman 4.3, of Debian 12, does not know `host-gateway`."""
CONTAINERS = "10.88.0.0/16"
# The hook reads these annotations, since Podman 5 fills a container's /etc/hosts and resolv.conf only after the hooks.
NAMES = "picluster.names"
UPSTREAM = "picluster.upstream"
INTERNAL = "picluster.internal"
LOGS = "/var/lib/picluster-logs"
"""The folder of the logs. It is not below /var/log, which many owners of Pis keep in a little memory."""
ALLOWANCES = "/var/lib/picluster/log-allowances"
"""A container whose Compose file sets an allowance has a file here, with that number of megabytes."""
USUAL_ALLOWANCE_MB = 10


def log_path(service: str) -> str:
    return f"{LOGS}/{service}.log"
