"""The disk of a virtual Pi that boots. It has three layers:

    the Pi's own        all that the Pi writes; it survives a power cut, and is deleted with the lab
    shared by all       this picluster with the packages that it imports, its unit, and a service for the client; not on a
                        fresh card (`picluster.lab.booted.stock_system`)
    the root system     Debian or Ubuntu, `picluster.lab.booted.root_system`

The software is a copy of the packages that this process uses, in the layout of `pip install` into /opt/picluster:
`picluster.lab.booted.software`.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Collection, Mapping
from ipaddress import ip_interface
from pathlib import Path

import picluster
from picluster.errors import LabError
from picluster.lab.booted.root_system import System
from picluster.lab.booted.software import write_library

HOME = Path("opt/picluster")
"""The directory in which the agent's unit expects picluster."""
CONFIGURATION = Path("etc/picluster")
UNIT = "picluster.service"
LAUNCHER_SCRIPT = """#!/usr/bin/python3
import sys
sys.path.insert(0, "/opt/picluster/lib")
from picluster.cli.main import main
sys.exit(main())
"""
RESPONDER_UNIT = """[Unit]
Description=the service behind the floating address
[Service]
ExecStart=/usr/bin/python3 -m picluster.lab.responder %H {port} {addresses}
Environment=PYTHONPATH=/opt/picluster/lib
DynamicUser=yes
[Install]
WantedBy=multi-user.target
"""
PRIVILEGES_DROP_IN = f"{UNIT}.d/stand-in.conf"
PRIVILEGES = """# On a Pi the unit's limits are enough. Here nobody can raise limits.
[Service]
CapabilityBoundingSet=CAP_SYS_NICE CAP_IPC_LOCK
AmbientCapabilities=CAP_SYS_NICE CAP_IPC_LOCK
"""
CAP_SYS_RESOURCE = 24
"""The capability to raise limits (linux/capability.h)."""
JOURNALD_SETTINGS = """[Journal]
Storage=volatile
ForwardToConsole=yes
MaxLevelConsole=info
"""
"""The settings that forward the journal to the console, whose output is a Pi's log in the lab."""
UNWANTED_UNITS = (
    "apt-daily.timer",
    "apt-daily-upgrade.timer",
    "dpkg-db-backup.timer",
    "e2scrub_all.timer",
    "console-getty.service",
)
"""Units that would only disturb tests."""
GENERATORS = (
    *("bless-boot", "cryptsetup", "getty", "gpt-auto", "hibernate-resume", "integritysetup", "rc-local", "system-update"),
    *("ssh", "tpm2", "veritysetup"),
)
"""Programs for which these Pis have no work; systemd runs each of them whenever it reads its units (man 7
systemd.generator)."""
NETWORK_MANAGER_UNITS = ("NetworkManager.service", "NetworkManager-wait-online.service")
"""NetworkManager's units. The second would delay `network-online.target` for a minute if the first does not run."""
PODMAN_SETTINGS = {
    "containers.conf": '[containers]\nkeyring = false\ncgroups = "disabled"\n',
    "storage.conf": '[storage]\ndriver = "overlay"\nrunroot = "/run/containers/storage"\n'
    'graphroot = "/var/lib/containers/storage"\n',
}
"""Podman's configuration files by name. Inside systemd-nspawn it must use no keyrings and no control groups."""
LOOPS_UNIT_NAME = "lab-loops.service"
LOOPS_UNIT = """[Unit]
Description=loop devices, which udev makes on a Pi, with their queues and the counters of btrfs
DefaultDependencies=no
Before=sysinit.target
[Service]
Type=oneshot
ExecStart=systemd-tmpfiles --create /etc/lab-loops.conf
ExecStart=-sh -ec 'mount --mkdir -t sysfs sysfs /run/lab-sys; trap "umount -l /run/lab-sys" EXIT; \\
    mount --make-private /run/lab-sys; mount -o remount,rw /run/lab-sys; \\
    mount --bind /run/lab-sys/devices/virtual/block /sys/devices/virtual/block; \\
    test -d /sys/fs/btrfs || unshare --mount sh -c "mount -o remount,bind,rw /sys; mkdir /sys/fs/btrfs"; \\
    mount --bind -o ro /run/lab-sys/fs/btrfs /sys/fs/btrfs'
[Install]
WantedBy=sysinit.target
"""
LOOP_NODES = ("c /dev/loop-control 0660 - - - 10:237", *(f"b /dev/loop{n} 0660 - - - 7:{n}" for n in range(256)))
"""All Pis of all labs share this machine's loop devices (man 5 tmpfiles.d)."""
LOGIN_UNITS = ("ssh.service", "ssh.socket", "avahi-daemon.service", "avahi-daemon.socket")
"""The services by which users find a Pi and log in; Pis with picluster need neither."""
UNMANAGED_INTERFACES = "[keyfile]\nunmanaged-devices=driver:veth,except:interface-name:eth0\n"
NETWORK_PROFILE = """[connection]
id=Wired connection 1
uuid=5a8c1e0e-0c8e-4d4f-9d6b-7069636c7573
type=ethernet
interface-name=eth0

[ipv4]
method=manual
{ipv4}

[ipv6]
method=manual
{ipv6}
"""
"""A keyfile (man 5 nm-settings-keyfile) as on Raspberry Pi OS, but with fixed addresses, since there is no DHCP server."""


def write_software(layer: Path, port: int, addresses: Mapping[str, str], systems: Collection[System]) -> None:
    """Write picluster, its unit and the responder's unit into the disk layer that all Pis share.

    The responder listens on `port` of `addresses`. picluster is compiled for the `systems` that the Pis boot.
    """
    write_library(layer / HOME / "lib", systems)
    program = layer / HOME / "bin" / "picluster"
    write_readable_file(program, LAUNCHER_SCRIPT)
    program.chmod(0o755)
    link = layer / "usr/local/bin/picluster"
    link.parent.mkdir(parents=True)
    link.symlink_to(f"/{program.relative_to(layer)}")
    _write_units(layer, RESPONDER_UNIT.format(port=port, addresses=" ".join(addresses.values())))
    write_settings(layer, LOGIN_UNITS)


def write_settings(layer: Path, masked: Collection[str] = ()) -> None:
    """Write the settings that any Pi of a lab needs. Units in `masked` never start, nor do those in `UNWANTED_UNITS` and
    NetworkManager, unless `enable_network_manager` is called. They are written below `layer`, a directory that stands for
    the Pi's `/`."""
    write_readable_file(layer / "etc/systemd/journald.conf.d/lab.conf", JOURNALD_SETTINGS)
    units = layer / "etc/systemd/system"
    units.mkdir(parents=True, exist_ok=True)
    if not _can_raise_limits():
        write_readable_file(units / PRIVILEGES_DROP_IN, PRIVILEGES)
    for unit in (*UNWANTED_UNITS, *NETWORK_MANAGER_UNITS, *masked):
        (units / unit).symlink_to("/dev/null")
    for name in GENERATORS:
        generator = layer / f"etc/systemd/system-generators/systemd-{name}-generator"
        generator.parent.mkdir(exist_ok=True)
        generator.symlink_to("/dev/null")
    write_readable_file(units / LOOPS_UNIT_NAME, LOOPS_UNIT)
    write_readable_file(layer / "etc/lab-loops.conf", "\n".join([*LOOP_NODES, ""]))
    (units / "sysinit.target.wants").mkdir(exist_ok=True)
    (units / "sysinit.target.wants" / LOOPS_UNIT_NAME).symlink_to(f"/etc/systemd/system/{LOOPS_UNIT_NAME}")
    for name, text in PODMAN_SETTINGS.items():
        write_readable_file(layer / "etc/containers" / name, text)


def write_node_files(root: Path, name: str, inventory: Path, key: Path) -> None:
    """Write one Pi's host name and its agent's configuration, key and state folders. The agent's user must exist."""
    write_readable_file(root / "etc/hostname", f"{name}\n")
    write_readable_file(root / "etc/hosts", f"127.0.0.1 localhost\n127.0.1.1 {name}\n")
    configuration_dir = root / CONFIGURATION
    write_readable_file(configuration_dir / "agent.toml", f'node = "{name}"\n')
    shutil.copy(inventory, configuration_dir / "cluster.toml")
    shutil.copy(key, configuration_dir / "cluster.key")
    agent_uid = _read_agent_uid(root)
    shutil.chown(configuration_dir / "cluster.key", agent_uid, agent_uid)
    for folder in (root / "var/lib/picluster-history", root / "var/lib/picluster-orders"):
        folder.mkdir(parents=True, exist_ok=True)
        shutil.chown(folder, agent_uid, agent_uid)


def enable_network_manager(root: Path, addresses: Collection[str]) -> None:
    """Enable NetworkManager from the next boot, with a profile that gives `eth0` these addresses. It ignores profiles that
    other users can read.

    There is no udev here, since /sys is read-only. So a setting takes the place of its rule that excludes the veth
    interfaces of containers. It makes a boot 85 ms longer.
    """
    write_readable_file(root / "etc/NetworkManager/conf.d/lab.conf", UNMANAGED_INTERFACES)
    for unit in NETWORK_MANAGER_UNITS:
        (root / "etc/systemd/system" / unit).unlink()
    lines: dict[int, list[str]] = {4: [], 6: []}
    for address in addresses:
        family_lines = lines[ip_interface(address).version]
        family_lines.append(f"address{len(family_lines) + 1}={address}")
    profile = root / "etc/NetworkManager/system-connections/wired.nmconnection"
    write_readable_file(profile, NETWORK_PROFILE.format(ipv4="\n".join(lines[4]), ipv6="\n".join(lines[6])))
    profile.chmod(0o600)


def create_agent_user(root: Path) -> None:
    """Create the agent's user. A boot would do so as well, but the key's owner has to be set before."""
    process = subprocess.run(["systemd-sysusers", f"--root={root}"], capture_output=True, text=True, check=False)
    if process.returncode != 0:
        raise LabError(f"cannot create the agent's user. systemd-sysusers reports: {process.stderr.strip()}")


def _write_units(layer: Path, responder_unit: str) -> None:
    """Write and enable the units of the agent and the responder in the layer, and declare the agent's user."""
    source_dir = Path(picluster.__file__).parent / "agent" / "systemd"
    units = layer / "etc/systemd/system"
    write_readable_file(units / UNIT, (source_dir / UNIT).read_text(encoding="utf-8"))
    write_readable_file(
        layer / "usr/lib/sysusers.d/picluster.conf", (source_dir / "sysusers.conf").read_text(encoding="utf-8")
    )
    write_readable_file(units / "responder.service", responder_unit)
    wants_dir = units / "multi-user.target.wants"
    wants_dir.mkdir()
    for unit in (UNIT, "responder.service"):
        (wants_dir / unit).symlink_to(f"/etc/systemd/system/{unit}")


def _can_raise_limits() -> bool:
    """Return whether the systemd of a virtual Pi can raise resource limits, as on a real Pi."""
    status = Path("/proc/self/status").read_text(encoding="ascii", errors="replace")
    bounding_set = next(line.split()[1] for line in status.splitlines() if line.startswith("CapBnd:"))
    return bool(int(bounding_set, 16) >> CAP_SYS_RESOURCE & 1)


def _read_agent_uid(root: Path) -> int:
    """Return the UID of the user picluster in the file system at `root`. Raises LabError if there is no such user."""
    for line in (root / "etc/passwd").read_text(encoding="utf-8").splitlines():
        name, _, uid, *_ = line.split(":")
        if name == "picluster":
            return int(uid)
    raise LabError(f"{root} has no user picluster")


def write_readable_file(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")
    path.chmod(0o644)
