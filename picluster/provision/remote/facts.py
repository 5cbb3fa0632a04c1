"""Collects a node's `Facts` with as little work as possible.

Most come from files, including the kernel's. Usually four programs run: dpkg for all packages, systemd for all units, `ip`
for all addresses, and timedatectl, unless systemd-timesyncd sets the clock. If one is missing, its facts are empty. apt and
cloud-init are never started, since either takes longer than all the rest.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import stat
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeVar

from picluster.core.model.serialization import from_plain
from picluster.core.node_stores import BUILD_CONTEXTS
from picluster.provision.facts import AgentFact, DiskFact, Facts, FactsQuery, FileFact, InterfaceFact, ListenerFact, UnitFact
from picluster.provision.remote.agent_status import ask_status
from picluster.provision.remote.blobs import has_blob
from picluster.provision.remote.card.damage import is_environment_whole, read_damage
from picluster.provision.remote.layers import list_stored_layers
from picluster.provision.remote.node import Node
from picluster.provision.remote.steps.disks import inspect_disks
from picluster.provision.remote.steps.dpkg import DpkgRecords, describe_dpkg_lock_holder
from picluster.provision.remote.steps.kernel import lacks_module, read_sysctl
from picluster.provision.remote.steps.units import query_units

Value = TypeVar("Value")
LONGEST_FILE = 1024 * 1024
"""The size of the largest file whose content is sent, as of the largest inventory. Of a larger one, only the digest is."""
UP = 0x1
"""IFF_UP, linux/if.h."""
SYNCHRONISED = "/run/systemd/timesync/synchronized"
OTHER_CLOCKS = ("/run/chrony", "/run/ntpd.pid", "/run/ntpsec", "/run/openntpd")
"""Files of time services other than systemd-timesyncd."""


def collect_facts(node: Node, question: FactsQuery) -> Facts:
    """Return the facts that a node always reports, and those that `question` asks for."""
    read = node.read_if_possible
    packages = DpkgRecords(node, may_fail=True)
    agent = _summarise_agent(ask_status(node))
    software, software_python = _read_installed_software(node)
    root = os.statvfs(node.locate("/"))
    blobs = (digest for digest in question.blobs if has_blob(node.state_path("blobs"), digest))
    return Facts(
        host_name=read("/proc/sys/kernel/hostname"),
        system=_read_setting(node, "ID", "/etc/os-release"),
        release=_read_setting(node, "VERSION_CODENAME", "/etc/os-release"),
        architecture=packages.architecture,
        python=".".join(map(str, sys.version_info[:3])),
        libc=_read_glibc_version(),
        model=read("/proc/device-tree/model") or read("/sys/class/dmi/id/product_name"),
        serial=read("/proc/device-tree/serial-number") or read("/sys/class/dmi/id/product_serial"),
        machine_id=read("/etc/machine-id"),
        boot_id=read("/proc/sys/kernel/random/boot_id"),
        uptime_s=float(read("/proc/uptime").partition(" ")[0] or 0),
        clock_s=time.time(),
        memory_bytes=_read_memory_bytes(node),
        free_bytes=root.f_bavail * root.f_frsize,
        used_bytes=(root.f_blocks - root.f_bfree) * root.f_frsize,
        read_only=bool(root.f_flag & os.ST_RDONLY),
        command_line=read("/proc/cmdline"),
        time_zone=(_read_link(node.locate("/etc/localtime")) or "").partition("zoneinfo/")[2] or read("/etc/timezone"),
        locale=_read_setting(node, "LANG", "/etc/default/locale", "/etc/locale.conf"),
        synchronised=_is_clock_synchronised(node),
        cloud_init=_read_cloud_init_status(node),
        package_lock=describe_dpkg_lock_holder(node),
        packages_broken=packages.is_broken,
        reboot_required=node.locate("/run/reboot-required").exists(),
        watchdog=_infer_watchdog_state(node),
        interfaces=list_interfaces(node),
        agent=agent,
        software=software,
        software_python=software_python,
        files=_inspect_files(node, question),
        damaged=frozenset(_list_damaged_paths(node, question.environments, has_agent=agent is not None)),
        devices=frozenset(path for path in question.devices if node.locate(path).exists()),
        sizes=_collect(question.sizes, lambda path: _measure_file(node.locate(path))),
        space={path: _measure_free_bytes(node.locate(path)) for path in question.space},
        packages=_collect(question.packages, packages.installed.get),
        units=_list_active_units(node, question.active_units) | _read_unit_facts(node, question.units),
        sysctls=_collect(question.sysctls, lambda name: read_sysctl(node, name)),
        stamps=_collect(question.stamps, lambda name: _read_stamp(node, name)),
        blobs=frozenset((*blobs, *list_stored_layers(node))),
        build_contexts=frozenset(_list_build_contexts(node)),
        links=_collect(question.links, lambda path: _read_link(node.locate(path))),
        groups={user: tuple(groups) for user, groups in _collect(question.groups, node.groups_of).items()},
        missing_modules=tuple(name for name in question.modules if lacks_module(node, name)),
        disks=tuple(from_plain(DiskFact, disk) for disk in inspect_disks(node, list(question.disks)))
        if question.disks
        else (),
        listeners=tuple(_list_listeners(node, question.ports)) if question.ports else (),
    )


def _list_build_contexts(node: Node) -> list[str]:
    with suppress(OSError):
        return [folder.name for folder in node.locate(BUILD_CONTEXTS).iterdir()]
    return []


def _list_damaged_paths(node: Node, environments: Iterable[str], *, has_agent: bool) -> list[str]:
    """Return the paths in the node's report, and the damaged environments. These are read only if there is a doubt."""
    report = read_damage(node)
    is_sound = has_agent and report.get("paths") == []
    unverified = () if is_sound else (path for path in environments if node.locate(path).exists())
    return [*report.get("paths", ()), *(path for path in unverified if not is_environment_whole(node.locate(path)))]


def _collect(names: Iterable[str], read_fact: Callable[[str], Value | None]) -> dict[str, Value]:
    """Leave out the names whose fact is None."""
    return {name: fact for name in names if (fact := read_fact(name)) is not None}


def _read_setting(node: Node, name: str, *paths: str) -> str:
    """Return the first value that a line `NAME=value` in these files gives, or an empty string."""
    lines = (line for path in paths for line in node.read_if_possible(path).splitlines())
    return next((line.partition("=")[2].strip('"') for line in lines if line.startswith(f"{name}=")), "")


def _read_glibc_version() -> str:
    """Return the version of glibc, or an empty string with another C library."""
    try:
        return (os.confstr("CS_GNU_LIBC_VERSION") or "").rpartition(" ")[2]
    except ValueError:  # another C library
        return ""


def _read_memory_bytes(node: Node) -> int:
    total = re.search(r"^MemTotal: *(\d+)", node.read_if_possible("/proc/meminfo"), re.MULTILINE)
    return int(total[1]) * 1024 if total else 0


def _is_clock_synchronised(node: Node) -> bool:
    """Return whether a time service has synchronised the clock. systemd-timesyncd writes a file; for other services
    timedatectl asks the kernel, which takes longer."""
    if node.locate(SYNCHRONISED).exists():
        return True
    if not any(node.locate(path).exists() for path in OTHER_CLOCKS):
        return False
    output = node.commands.ask("timedatectl", "show", "--property=NTPSynchronized", "--value")
    return (output or "").strip() == "yes"


def _read_cloud_init_status(node: Node) -> str:
    """Return the status of cloud-init, such as `running` or `done`, or an empty string if it is not installed. Its files are
    read (see Reported status in its documentation), since starting it takes a second on a Pi."""
    if not node.locate("/usr/bin/cloud-init").exists():
        return ""
    if any(node.locate(path).exists() for path in ("/etc/cloud/cloud-init.disabled", "/run/cloud-init/disabled")):
        return "disabled"
    if not node.locate("/run/cloud-init/result.json").exists():
        return "running" if node.locate("/run/cloud-init/enabled").exists() else "not run"
    try:
        errors = json.loads(node.read_if_possible("/run/cloud-init/result.json"))["v1"]["errors"]
    except (ValueError, TypeError, LookupError):
        return "error"
    return "error" if errors else "done"


def _infer_watchdog_state(node: Node) -> str:
    """Opening the device arms the watchdog (Documentation/watchdog/watchdog-api.rst), so look for a program that has it."""
    if not node.locate("/dev/watchdog0").exists() or node.locate("/sys/class/watchdog/watchdog0/state").exists():
        return ""
    state = "inactive"
    for process in node.locate("/proc").glob("[0-9]*"):
        try:
            if any(_read_link(file) in ("/dev/watchdog", "/dev/watchdog0") for file in (process / "fd").iterdir()):
                return "active"
        except PermissionError:
            state = ""
        except OSError:  # the process has ended
            continue
    return state


def list_interfaces(node: Node) -> tuple[InterfaceFact, ...]:
    """Return the facts of all network interfaces except the loopback."""
    try:
        links = json.loads(node.commands.ask("ip", "-json", "address", "show") or "[]")
    except ValueError:
        links = []
    addresses = {link.get("ifname"): link.get("addr_info", ()) for link in links if link}
    network = node.locate("/sys/class/net")
    names = sorted(path.name for path in network.iterdir()) if network.is_dir() else []
    return tuple(_read_interface(node, name, addresses.get(name, ())) for name in names if name != "lo")


def _read_interface(node: Node, name: str, addresses: Iterable[dict[str, Any]]) -> InterfaceFact:
    folder = f"/sys/class/net/{name}"
    flags = node.read_if_possible(f"{folder}/flags") or "0"
    return InterfaceFact(
        name=name,
        mac=node.read_if_possible(f"{folder}/address"),
        addresses=tuple(f"{address['local']}/{address['prefixlen']}" for address in addresses if "local" in address),
        wireless=any(node.locate(f"{folder}/{entry}").exists() for entry in ("wireless", "phy80211")),
        up=bool(int(flags, 16) & UP) and node.read_if_possible(f"{folder}/carrier") != "0",
    )


def _list_listeners(node: Node, ports: Sequence[str]) -> Iterator[ListenerFact]:
    """Docker is asked first, since after a boot it answers only when its containers run."""
    containers = ""
    if node.locate("/run/docker.sock").exists():
        containers = node.commands.ask("docker", "ps", "--format={{.Names}} {{.ID}} {{.Ports}}") or ""
    sockets = node.commands.ask("ss", "-Hltnp") or ""
    for address, port, program, pid in re.findall(r'(\S+):(\d+) +\S+ +users:\(\("(.*?)",pid=(\d+)', sockets):
        if port in ports or "all" in ports:
            cgroup = node.read_if_possible(f"/proc/{pid}/cgroup")
            rows = (row.split() for row in containers.splitlines() if " " in row)
            names = [row[0] for row in rows if row[1] in cgroup or ("docker" in cgroup and f":{port}->" in "".join(row))]
            unit = "".join(re.findall(r"[^/]+\.service", cgroup)[-1:])
            yield ListenerFact(address, port, program, unit, container="".join(names[:1]))


def _read_installed_software(node: Node) -> tuple[str, str]:
    """Return the version of the installed picluster (PEP 427), and of the Python for which it was installed. Both are empty
    if there is none."""
    metadata_folders = sorted(node.locate("/opt/picluster/lib").glob("python3*/site-packages/picluster_toolkit-*.dist-info"))
    if not metadata_folders:
        return "", ""
    folder = metadata_folders[-1]
    return folder.stem.removeprefix("picluster_toolkit-"), folder.parents[1].name.removeprefix("python")


def _summarise_agent(status: dict[str, Any] | None) -> AgentFact | None:
    """Return None if the status is missing or invalid."""
    if status is None:
        return None
    try:
        cluster = status["cluster"]
        local_reports = [node for node in cluster["nodes"] if node["name"] == status["node"]]
        return AgentFact(
            version=str(local_reports[0]["version"]) if local_reports else "",
            node=str(status["node"]),
            cluster=str(cluster["cluster"]),
            epoch=int(status["epoch"]),
            configuration=str(status.get("configuration", "")),
            holds=tuple(str(address["name"]) for address in cluster["addresses"] if address["holder"] == status["node"]),
            voters=tuple(map(str, cluster["quorum"]["voters"])),
            tie_breaker=bool(cluster["quorum"]["tie_breaker"]),
            refusal=str(status.get("refusal", "")),
        )
    except (ValueError, TypeError, LookupError):
        return None


def _inspect_files(node: Node, question: FactsQuery) -> dict[str, FileFact]:
    """Return the facts of each file, secret and folder that the question names and that can be read. A path that is asked
    for in several ways never shows its content if it is among the secrets."""
    users = {number: name for name, number in node.read_users().items()}
    groups = {number: name for name, number in node.read_groups().items()}
    secrets = set(question.secrets)
    files = set(question.files) - secrets

    def inspect_file(path: str) -> FileFact | None:
        try:
            status = node.locate(path).lstat()
            is_read = stat.S_ISREG(status.st_mode) and (path in files or path in secrets)
            content = node.locate(path).read_bytes() if is_read else None
        except OSError:
            return None
        return FileFact(
            digest="" if content is None else hashlib.sha256(content).hexdigest(),
            mode=stat.S_IMODE(status.st_mode),
            owner=f"{users.get(status.st_uid, status.st_uid)}:{groups.get(status.st_gid, status.st_gid)}",
            content=content if path in files and len(content or b"") <= LONGEST_FILE else None,
        )

    return _collect(dict.fromkeys((*question.folders, *question.files, *question.secrets)), inspect_file)


def _measure_file(path: Path) -> int | None:
    """Return a file's size in bytes without its holes, or None if it is missing. The file of a growing volume is as long as
    the card has room."""
    try:
        status = path.stat()
        return min(status.st_size, status.st_blocks * 512)
    except OSError:
        return None


def _measure_free_bytes(path: Path) -> int:
    """Return the free bytes of the file system that has or would have this path, without the blocks that are reserved for
    root."""
    status = os.statvfs(next(folder for folder in (path, *path.parents) if folder.exists()))
    return status.f_bavail * status.f_frsize


def _read_unit_facts(node: Node, names: Iterable[str]) -> dict[str, UnitFact]:
    units = query_units(node, names)
    return {name: UnitFact(unit["LoadState"], unit["UnitFileState"], unit["ActiveState"]) for name, unit in units.items()}


def _list_active_units(node: Node, names: Sequence[str]) -> dict[str, UnitFact]:
    command = ("systemctl", "list-units", "--plain", "--full", "--no-legend", "--")
    output = node.commands.ask(*command, *names, most_s=60.0) if names else None
    rows = (line.split() for line in (output or "").splitlines())
    return {row[0]: UnitFact(load=row[1], enabled="", active=row[2]) for row in rows if len(row) > 2}


def _read_stamp(node: Node, name: str) -> str | None:
    path = node.state_path(f"stamps/{name}")
    return path.read_text(encoding="utf-8") if path.is_file() else None


def _read_link(path: Path) -> str | None:
    """Return the target of a symbolic link, or None if the path is not one."""
    try:
        return os.fspath(path.readlink())
    except OSError:
        return None
