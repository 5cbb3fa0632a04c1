"""What stands in a job's directory (`benchmarks.provisioning.job` writes it), for those who do the job."""

from __future__ import annotations

import hashlib
import json
from pathlib import Path
from typing import Any

from benchmarks.provisioning.hosts import Host
from picluster.provision.remote.node import STATE


def variables_of(directory: Path) -> dict[str, Any]:
    """All names and values that are the same for every node."""
    return json.loads((directory / "job.json").read_text(encoding="utf-8"))


def values_of(directory: Path, host: Host) -> dict[str, str]:
    """The variables of the floor's scripts for one node."""
    variables = variables_of(directory)
    files = directory / "files"
    digests = {
        "sshd_digest": files / "sshd.conf",
        "sysctl_digest": files / "sysctl.conf",
        "journald_digest": files / "journald.conf",
        "cluster_digest": files / "cluster.toml",
        "key_digest": files / "cluster.key",
        "unit_digest": files / "ballast.service",
        "wheel_digest": files / "wheels" / variables["wheel"],
        "agent_digest": files / "agent" / f"{host.name}.toml",
    }
    found = {key: hashlib.sha256(path.read_bytes()).hexdigest() for key, path in digests.items()}
    own = {
        "name": host.name,
        "login": host.user,
        "packages": " ".join(variables["packages"]),
        "wheel_places": f"/var/lib/ballast/{variables['wheel']} {STATE}/blobs/{found['wheel_digest']}",
    }
    return {**variables, **found, **own}
