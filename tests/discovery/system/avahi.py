"""A real avahi-daemon on a machine of a test: as Raspberry Pi OS runs it, and as the desktop does at which somebody sits."""

from __future__ import annotations

import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import NamedTuple

from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.discovery.fresh_card import FRESH_KIND, FreshCard

CONFIGURATION = """
[server]
host-name={host}
use-ipv6=no
enable-dbus=no
allow-interfaces=eth0
disallow-other-stacks={alone}
[publish]
publish-workstation={workstation}
"""
IN_A_ROOM_OF_ITS_OWN = """
mount -t tmpfs tmpfs /run
mkdir /run/avahi-daemon "$2/run"
mount --bind "$2/run" /run/avahi-daemon
mount --bind "$2/services" /etc/avahi/services
mount --bind "$2/passwd" /etc/passwd
mount --bind "$2/group" /etc/group
exec avahi-daemon --file "$1" --no-drop-root --no-chroot --no-rlimits --no-proc-title
"""
"""Two of them would share the file with their process number, and their services. For `sh -ec`."""
PASSWD, GROUP = "root:x:0:0::/:/bin/sh\navahi:x:0:0::/:/bin/sh\n", "root:x:0:\navahi:x:0:\n"
"""It wants to hand its directory to the user avahi, whom a user namespace does not know."""
UP = "Server startup complete"
SERVICE = """<?xml version="1.0" standalone="no"?>
<!DOCTYPE service-group SYSTEM "avahi-service.dtd">
<service-group>
  <name replace-wildcards="yes">%h</name>
  <service><type>{kind}</type><port>22</port>{records}</service>
</service-group>
"""


def service_file(card: FreshCard) -> str:
    pairs = {"txtvers": "1", "cluster": card.cluster, "node": card.node, "model": card.model, "serial": card.serial}
    records = "".join(f"<txt-record>{key}={value}</txt-record>" for key, value in pairs.items())
    return SERVICE.format(kind=FRESH_KIND, records=records)


class Avahi(NamedTuple):
    name: str
    """Its own, such as `nas.local`, or `nas-2.local` after a conflict at its start."""
    socket_path: Path

    def resolve(self, name: str, version: int = 4) -> str:
        """Ask as nss-mdns does for every program. Without an answer, the address is empty after five seconds."""
        with socket.socket(socket.AF_UNIX) as link:
            link.settimeout(60)
            link.connect(str(self.socket_path))
            link.sendall(f"RESOLVE-HOSTNAME-IPV{version} {name}\n".encode())
            words = link.recv(1_000).decode().split()
        return words[-1] if words[0] == "+" else ""


@contextmanager
def avahi(
    host: str,
    machine: NetworkNamespace | None = None,
    *,
    services: str = "",
    workstation: bool = True,
    alone: bool = False,
) -> Iterator[Avahi]:
    """It runs on that machine, on this one where none is named, until the block ends. `services` is what its one file says;
    `alone`: it lets nobody else have its port."""
    with tempfile.TemporaryDirectory() as place:
        configuration, files = Path(place, "avahi.conf"), Path(place, "services")
        yes = {True: "yes", False: "no"}
        configuration.write_text(CONFIGURATION.format(host=host, workstation=yes[workstation], alone=yes[alone]))
        files.mkdir()
        Path(place, "passwd").write_text(PASSWD)
        Path(place, "group").write_text(GROUP)
        if services:
            (files / "picluster-fresh.service").write_text(services)
        command = ["unshare", "--mount", "sh", "-ec", IN_A_ROOM_OF_ITS_OWN, "avahi", str(configuration), place]
        with machine.enter() if machine is not None else nullcontext():
            process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True, errors="replace")
        try:
            name = _wait_for(process)
            yield Avahi(name, Path(place, "run/socket"))
        finally:
            process.terminate()
            process.communicate()


def _wait_for(process: subprocess.Popen[str]) -> str:
    """Return the host name that it has got."""
    assert process.stderr is not None
    said = []
    for line in process.stderr:
        said.append(line)
        if UP in line:
            return line.partition("Host name is ")[2].split()[0].removesuffix(".")
    raise AssertionError(f"avahi-daemon ended: {''.join(said)}")
