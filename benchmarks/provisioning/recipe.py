"""The job in picluster's own words: the twenty steps as resources of `picluster.provision`, in the order of the job.

Nothing was added to the kinds of resources for it. Three things are done picluster's own way: the user is described for
systemd-sysusers, so that there is one file more; the wheel is kept under its digest; and the environment, without pip in it,
has a place of its own to which a link leads. What lives by a file is a resource, too: a reload or restart that was cut off
is found missing by the next run.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from benchmarks.provisioning.hosts import Host
from benchmarks.provisioning.values import variables_of
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.resources import Directory, KernelParameters, LineInFile, Resource, TextFile
from picluster.provision.restarts import Effect, Service
from picluster.provision.settings import HostName, Packages, Software, Sysctl, TimeZone, User
from picluster.provision.steps import Blob

HOME = "/opt/ballast"
CONFIGURATION = "/etc/ballast"
UNIT = "ballast.service"
DIGITS = 12
"""Of the digest in the name of the software's directory, as the agent's own has it."""


class Recipe:
    """Of the job in that directory; every file is read once."""

    def __init__(self, directory: Path) -> None:
        self._variables: Mapping[str, Any] = variables_of(directory)
        self._files = directory / "files"
        wheel = self._files / "wheels" / self._variables["wheel"]
        self._wheel = Blob(wheel.read_bytes(), wheel.name)
        self._place = f"{HOME}-{self._wheel.digest[:DIGITS]}"

    def resources(self, host: Host) -> list[Resource]:
        """What this node should have, in order."""
        named = self._variables
        return [
            HostName("system", host.name),
            TimeZone("system", named["time_zone"]),
            Packages("packages", tuple(named["packages"])),
            *self._user(),
            LineInFile("ssh", f"/home/{host.user}/.ssh/authorized_keys", named["public_key"]),
            *self._sshd(),
            *self._sysctl(),
            KernelParameters("system", named["boot_file"], (named["boot_word"],)),
            self._file("system", named["journald_file"], "journald.conf"),
            *self._agent(host),
        ]

    def _user(self) -> list[Resource]:
        name = self._variables["user"]
        place = f"/etc/sysusers.d/{name}.conf"
        described = f'u {name} - "what the benchmark installs" /nonexistent\n'
        return [TextFile("agent", place, described.encode()), User("agent", name, place)]

    def _sshd(self) -> list[Resource]:
        drop_in = self._file("ssh", self._variables["sshd_file"], "sshd.conf")
        reload = ChangeUnit("ssh.service", state="reloaded")
        return [drop_in, Effect("ssh", "sshd", "has not read what has changed", "ssh.service", (drop_in,), (reload,))]

    def _sysctl(self) -> list[Resource]:
        named = self._variables
        name = named["sysctl_place"].removeprefix("/proc/sys/").replace("/", ".")
        return [
            self._file("network", named["sysctl_file"], "sysctl.conf"),
            Sysctl("network", name, named["sysctl_value"]),
        ]

    def _agent(self, host: Host) -> list[Resource]:
        configuration = self._file("agent", f"{CONFIGURATION}/agent.toml", f"agent/{host.name}.toml")
        inventory = self._file("agent", f"{CONFIGURATION}/cluster.toml", "cluster.toml")
        user = self._variables["user"]
        secret = TextFile(
            "agent", f"{CONFIGURATION}/cluster.key", self._read("cluster.key"), 0o600, f"{user}:root", secret=True
        )
        software = Software("agent", self._place, HOME, "ballast", (self._wheel,))
        service = self._file("agent", f"/etc/systemd/system/{UNIT}", UNIT)
        return [
            Directory("agent", CONFIGURATION, 0o755, "root:root"),
            configuration,
            inventory,
            secret,
            software,
            service,
            Service("agent", UNIT, (software, service, configuration, inventory, secret)),
        ]

    def _file(self, part: str, path: str, name: str) -> TextFile:
        return TextFile(part, path, self._read(name))

    def _read(self, name: str) -> bytes:
        return (self._files / name).read_bytes()
