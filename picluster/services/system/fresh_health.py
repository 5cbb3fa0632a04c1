"""Gets the result of a container's health check anew. Its unit runs the check only every half minute or so.

As a program, this prints what is wrong now with the services that its arguments name, as JSON.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

from picluster.core.model.containers import health_file
from picluster.core.model.services import Service
from picluster.services.health.known_checks import find_starting_page
from picluster.services.system.health_checks import run_health_check

POLL_S = 0.1
MARGIN_S = 5.0


def renew_health(container: str, most_age_s: float) -> float:
    """Return the age of the container's last result, and end the pause of its checks if that is over `most_age_s`.

    The age is 0 if no newer result can be had, as when the image has no check.
    """
    result = Path(health_file(container))
    try:
        sleeper = Path(f"{result}.pause").read_text(encoding="ascii").strip()
        age_s = abs(time.time() - result.stat().st_mtime)
    except FileNotFoundError:
        return 0.0
    with suppress(FileNotFoundError, ProcessLookupError):  # the pause has ended just now
        if sleeper and age_s > most_age_s and Path(f"/proc/{sleeper}/comm").read_bytes() == b"sleep\n":
            os.kill(int(sleeper), signal.SIGTERM)
    return age_s


def check_now(service: Service) -> str:
    """Wait for a new result of the check in the service's container, and return the problem or an empty string."""
    if service.check is None or service.container is None or not service.container.health:
        return ""
    began_s = time.monotonic()
    while (waited_s := time.monotonic() - began_s) < renew_health(service.name, waited_s):
        if waited_s > service.check.timeout_s + MARGIN_S:
            return "its health check hangs"
        time.sleep(POLL_S)
    return run_health_check(service.check)


def main() -> int:
    from picluster.agent.configuration import read_node_settings  # noqa: PLC0415  trials have the services already

    inventory = read_node_settings(Path("/etc/picluster/agent.toml")).inventory
    services = [service for service in inventory.services if service.name in sys.argv[1:]]
    starting = [service.name for service in services if (page := find_starting_page(service)) and run_health_check(page)]
    print(json.dumps({"starting": starting, "failing": [service.name for service in services if check_now(service)]}))
    return 0


if __name__ == "__main__":
    sys.exit(main())
