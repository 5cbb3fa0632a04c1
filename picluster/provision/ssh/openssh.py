"""The same login with OpenSSH's client (man 1 ssh, man 5 ssh_config), for a terminal on a node."""

from __future__ import annotations

import shutil
from pathlib import Path

from picluster.core.portable.openssh import INSTALL
from picluster.errors import AccessError
from picluster.provision.ssh.host_keys import Trust
from picluster.provision.ssh.user_config import Configuration, Target


def open_ssh_command(target: Target, key_file: Path | None, trust: Trust, configuration: Configuration) -> list[str]:
    """The words that start OpenSSH's client with the same key and known_hosts; a command can be appended. `key_file` is the
    controller's private key. Raises AccessError where that client is missing."""
    if shutil.which("ssh") is None:
        raise AccessError(f"OpenSSH's client is not installed here; {INSTALL}")
    route = configuration.routes(target)[0]
    trust.introduce(target.node)
    options = {
        "HostName": route.host,
        "HostKeyAlias": target.node,
        "UserKnownHostsFile": f'"{trust.known_hosts.absolute().as_posix().replace("%", "%%")}"',
        "GlobalKnownHostsFile": "/dev/null",
        "StrictHostKeyChecking": "yes",
        "UpdateHostKeys": "no",
        "CheckHostIP": "no",
    }
    if route.jumps:
        options["ProxyJump"] = ",".join(route.jumps)
    if route.command:
        options["ProxyCommand"] = route.command.replace("%", "%%")
    words = ["ssh", *(word for name, value in options.items() for word in ("-o", f"{name}={value}"))]
    if key_file and key_file.exists():
        words += ["-o", "IdentitiesOnly=yes", "-i", str(key_file.absolute())]
    return [*words, "-p", str(route.port), "-l", route.user, target.node]
