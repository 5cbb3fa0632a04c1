"""Builds the command line by which OpenSSH's client opens a terminal on a node (man 1 ssh, man 5 ssh_config)."""

from __future__ import annotations

import shutil
from pathlib import Path

from picluster.core.portable.openssh import INSTALL
from picluster.errors import AccessError
from picluster.provision.ssh.host_keys import HostKeyVerifier
from picluster.provision.ssh.user_config import SshTarget, UserSshConfig


def build_openssh_command(
    target: SshTarget, key_file: Path | None, trust: HostKeyVerifier, configuration: UserSshConfig
) -> list[str]:
    """Return the command line that logs in to a node with OpenSSH's client, using the cluster's key and known_hosts.

    A remote command can be appended. `key_file` is the controller's private key. The key made for the node's card is added
    to known_hosts if needed. Raises AccessError if the client is not installed.
    """
    if shutil.which("ssh") is None:
        raise AccessError(f"the OpenSSH client is not installed here; {INSTALL}")
    route = configuration.find_routes(target)[0]
    trust.prepare_for_openssh(target.node)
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
    arguments = ["ssh", *(argument for name, value in options.items() for argument in ("-o", f"{name}={value}"))]
    if key_file and key_file.exists():
        arguments += ["-o", "IdentitiesOnly=yes", "-i", str(key_file.absolute())]
    return [*arguments, "-p", str(route.port), "-l", route.user, target.node]
