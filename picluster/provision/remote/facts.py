"""Collects the fields of `provision.facts.Facts` with as little work as possible.

Most come from files, including the kernel's. Usually four programs run: dpkg for all packages, systemd for all units, `ip`
for all addresses, and timedatectl, unless systemd-timesyncd sets the clock. If one is missing, its facts are empty. apt and
cloud-init are never started, since either takes longer than all the rest.
"""

from __future__ import annotations

import base64
import hashlib
import json
import os
import stat
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from picluster.core.node_stores import BUILD_CONTEXTS
from picluster.provision.remote.agent_status import ask_status
from picluster.provision.remote.blobs import has_blob
from picluster.provision.remote.card.damage import is_environment_whole, read_damage
from picluster.provision.remote.layers import list_stored_layers
from picluster.provision.remote.listeners import list_listeners
from picluster.provision.remote.node import Node
from picluster.provision.remote.protocol import ControllerChannel
from picluster.provision.remote.steps.disks import inspect_disks
from picluster.provision.remote.steps.dpkg import DpkgRecords, describe_dpkg_lock_holder
from picluster.provision.remote.steps.kernel import lacks_module, read_sysctl
from picluster.provision.remote.steps.units import query_units

Fact = dict[str, Any]
LONGEST_FILE = 1024 * 1024
"""The size of the largest file whose content is sent, as of the largest inventory. Of a larger one, only the digest is."""
UP = 0x1
"""IFF_UP, linux/if.h."""
SYNCHRONISED = "/run/systemd/timesync/synchronized"
OTHER_CLOCKS = ("/run/chrony", "/run/ntpd.pid", "/run/ntpsec", "/run/openntpd")
"""Files of time services other than systemd-timesyncd."""


def serve(channel: ControllerChannel, node: Node, request: dict[str, Any]) -> None:
    """Handle the request `facts`: collect this node's facts, and send them to the controller."""
    channel.send("facts", facts=collect_facts(node, request.get("question", {})))


def collect_facts(node: Node, question: dict[str, list[str]]) -> Fact:
    """Return the facts that a node always reports, and those that `question` asks for, as the JSON form of `Facts`."""
    packages = DpkgRecords(node, may_fail=True)
    agent = _summarise_agent(ask_status(node))
    return {
        **_read_system_facts(node, packages),
        **_read_board_facts(node),
        **_read_boot_facts(node),
        **_read_root_file_system_facts(node),
        **_read_settings(node),
        "interfaces": _list_interfaces(node),
        "watchdog": _infer_watchdog_state(node),
        "agent": agent,
        "damaged": _list_damaged_paths(node, question.get("environments", ()), has_agent=agent is not None),
        **_read_installed_software(node),
        "files": _inspect_files(node, question),
        "devices": [path for path in question.get("devices", ()) if node.locate(path).exists()],
        "sizes": _collect_requested(question, "sizes", lambda path: _measure_file(node.locate(path))),
        "space": _collect_requested(question, "space", lambda path: _measure_free_bytes(node.locate(path))),
        "packages": _collect_requested(question, "packages", packages.installed.get),
        "units": {
            **_list_active_units(node, question.get("active_units", ())),
            **_read_unit_facts(node, question.get("units", ())),
        },
        "sysctls": _collect_requested(question, "sysctls", lambda name: read_sysctl(node, name)),
        "stamps": _collect_requested(question, "stamps", lambda name: _read_stamp(node, name)),
        "blobs": [
            *(digest for digest in question.get("blobs", ()) if has_blob(node.state_path("blobs"), digest)),
            *list_stored_layers(node),
        ],
        "build_contexts": _list_build_contexts(node),
        "links": _collect_requested(question, "links", lambda path: _read_link(node.locate(path))),
        "groups": _collect_requested(question, "groups", node.groups_of),
        "missing_modules": [name for name in question.get("modules", ()) if lacks_module(node, name)],
        "disks": inspect_disks(node, question["disks"]) if question.get("disks") else [],
        "listeners": list_listeners(node, question["ports"]) if question.get("ports") else [],
    }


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


def _collect_requested(question: dict[str, list[str]], kind: str, read_fact: Callable[[str], object]) -> Fact:
    """Call `read_fact` for each name that the question lists under `kind`, and return the results that are not None, by
    name."""
    facts = {name: read_fact(name) for name in question.get(kind, ())}
    return {name: value for name, value in facts.items() if value is not None}


def _read_system_facts(node: Node, packages: DpkgRecords) -> Fact:
    """Return the host name, distribution, architecture, versions of Python and glibc, state of dpkg, and need for a
    reboot."""
    os_release = dict(line.split("=", 1) for line in node.read_if_possible("/etc/os-release").splitlines() if "=" in line)
    return {
        "host_name": node.read_if_possible("/proc/sys/kernel/hostname"),
        "system": os_release.get("ID", "").strip('"'),
        "release": os_release.get("VERSION_CODENAME", "").strip('"'),
        "architecture": packages.architecture,
        "python": ".".join(map(str, sys.version_info[:3])),
        "libc": _read_glibc_version(),
        "package_lock": describe_dpkg_lock_holder(node),
        "packages_broken": packages.is_broken,
        "reboot_required": node.locate("/run/reboot-required").exists(),
    }


def _read_glibc_version() -> str:
    """Return the version of glibc, or an empty string with another C library."""
    try:
        return (os.confstr("CS_GNU_LIBC_VERSION") or "").rpartition(" ")[2]
    except ValueError:  # another C library
        return ""


def _read_board_facts(node: Node) -> Fact:
    """Return the machine's model, serial number and machine ID."""
    return {
        "model": node.read_if_possible("/proc/device-tree/model") or node.read_if_possible("/sys/class/dmi/id/product_name"),
        "serial": node.read_if_possible("/proc/device-tree/serial-number")
        or node.read_if_possible("/sys/class/dmi/id/product_serial"),
        "machine_id": node.read_if_possible("/etc/machine-id"),
    }


def _read_boot_facts(node: Node) -> Fact:
    """Return the boot ID, uptime, clock, memory size and kernel command line."""
    uptime = node.read_if_possible("/proc/uptime").split()
    memory = [
        line.split()[1] for line in node.read_if_possible("/proc/meminfo").splitlines() if line.startswith("MemTotal:")
    ]
    return {
        "boot_id": node.read_if_possible("/proc/sys/kernel/random/boot_id"),
        "uptime_s": float(uptime[0]) if uptime else 0.0,
        "clock_s": time.time(),
        "memory_bytes": int(memory[0]) * 1024 if memory else 0,
        "command_line": node.read_if_possible("/proc/cmdline"),
    }


def _read_root_file_system_facts(node: Node) -> Fact:
    """Return the free and used bytes of the root file system, and whether it is read-only."""
    status = os.statvfs(node.locate("/"))
    return {
        "free_bytes": status.f_bavail * status.f_frsize,
        "used_bytes": (status.f_blocks - status.f_bfree) * status.f_frsize,
        "read_only": bool(status.f_flag & os.ST_RDONLY),
    }


def _read_settings(node: Node) -> Fact:
    """Return the time zone, the locale, whether the clock is synchronised, and the status of cloud-init."""
    zone = _read_link(node.locate("/etc/localtime")) or ""
    locale = f"{node.read_if_possible('/etc/default/locale')}\n{node.read_if_possible('/etc/locale.conf')}".splitlines()
    return {
        "time_zone": zone.partition("zoneinfo/")[2] or node.read_if_possible("/etc/timezone"),
        "locale": next((line[len("LANG=") :].strip('"') for line in locale if line.startswith("LANG=")), ""),
        "synchronised": _is_clock_synchronised(node),
        "cloud_init": _read_cloud_init_status(node),
    }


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


def _list_interfaces(node: Node) -> list[Fact]:
    """Return the facts of all network interfaces except the loopback."""
    try:
        links = json.loads(node.commands.ask("ip", "-json", "address", "show") or "[]")
    except ValueError:
        links = []
    addresses = {link.get("ifname"): link.get("addr_info", ()) for link in links if link}
    network = node.locate("/sys/class/net")
    names = sorted(path.name for path in network.iterdir()) if network.is_dir() else []
    return [_read_interface(node, name, addresses.get(name, ())) for name in names if name != "lo"]


def _read_interface(node: Node, name: str, addresses: Iterable[Fact]) -> Fact:
    """Return a network interface's name, MAC and addresses, and whether it is wireless and up."""
    folder = f"/sys/class/net/{name}"
    flags = node.read_if_possible(f"{folder}/flags") or "0"
    return {
        "name": name,
        "mac": node.read_if_possible(f"{folder}/address"),
        "addresses": [f"{address['local']}/{address['prefixlen']}" for address in addresses if "local" in address],
        "wireless": any(node.locate(f"{folder}/{entry}").exists() for entry in ("wireless", "phy80211")),
        "up": bool(int(flags, 16) & UP) and node.read_if_possible(f"{folder}/carrier") != "0",
    }


def _read_installed_software(node: Node) -> Fact:
    """Return the version of the installed picluster (PEP 427), and of the Python for which it was installed. Both are empty
    if there is none."""
    metadata_folders = sorted(node.locate("/opt/picluster/lib").glob("python3*/site-packages/picluster_toolkit-*.dist-info"))
    if not metadata_folders:
        return {"software": "", "software_python": ""}
    return {
        "software": metadata_folders[-1].name[len("picluster_toolkit-") : -len(".dist-info")],
        "software_python": metadata_folders[-1].parents[1].name[len("python") :],
    }


def _summarise_agent(status: Fact | None) -> Fact | None:
    """Return the agent's identity and configuration from its status, or None if the status is missing or invalid."""
    try:
        return None if status is None else _extract_agent_fact(status)
    except (ValueError, TypeError, LookupError):
        return None


def _extract_agent_fact(status: Fact) -> Fact:
    """Return the fields of `AgentFact` from the agent's status, such as its version, epoch and held addresses. An invalid
    status raises an error."""
    local_reports = [node for node in status["cluster"]["nodes"] if node["name"] == status["node"]]
    addresses = status["cluster"]["addresses"]
    quorum = status["cluster"]["quorum"]
    return {
        "version": str(local_reports[0]["version"]) if local_reports else "",
        "node": str(status["node"]),
        "cluster": str(status["cluster"]["cluster"]),
        "epoch": int(status["epoch"]),
        "configuration": str(status.get("configuration", "")),
        "refusal": str(status.get("refusal", "")),
        "holds": [str(address["name"]) for address in addresses if address["holder"] == status["node"]],
        "voters": [str(voter) for voter in quorum["voters"]],
        "tie_breaker": bool(quorum["tie_breaker"]),
    }


def _inspect_files(node: Node, question: dict[str, list[str]]) -> Fact:
    """Return the facts of each existing file, secret and folder that the question names, by path."""
    users = {number: name for name, number in node.read_users().items()}
    groups = {number: name for name, number in node.read_groups().items()}
    # A path that is asked for in several ways gets the answer of the last one.
    kinds = {path: kind for kind in ("folders", "files", "secrets") for path in question.get(kind, ())}
    facts = {path: _inspect_file(node.locate(path), users, groups, kind) for path, kind in kinds.items()}
    return {path: fact for path, fact in facts.items() if fact is not None}


def _inspect_file(path: Path, users: dict[int, str], groups: dict[int, str], kind: str) -> Fact | None:
    """Return a file's digest, mode and owner, or None if it cannot be read. The content is included only if `kind` is
    `files` and the file is small. `users` and `groups` map IDs to names for the owner. The digest is empty for the kind
    `folders`, and for anything but a regular file."""
    try:
        status = path.lstat()
        content = path.read_bytes() if stat.S_ISREG(status.st_mode) and kind != "folders" else None
    except OSError:
        return None
    sends_content = kind == "files" and content is not None and len(content) <= LONGEST_FILE
    return {
        "digest": "" if content is None else hashlib.sha256(content).hexdigest(),
        "mode": stat.S_IMODE(status.st_mode),
        "owner": f"{users.get(status.st_uid, status.st_uid)}:{groups.get(status.st_gid, status.st_gid)}",
        "content": base64.b64encode(content).decode() if sends_content and content is not None else None,
    }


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


def _read_unit_facts(node: Node, names: Iterable[str]) -> Fact:
    """Return the load, enablement and active state of each of these systemd units, by name."""
    units = query_units(node, names)
    return {
        name: {"load": unit["LoadState"], "enabled": unit["UnitFileState"], "active": unit["ActiveState"]}
        for name, unit in units.items()
    }


def _list_active_units(node: Node, names: Sequence[str]) -> Fact:
    command = ("systemctl", "list-units", "--plain", "--full", "--no-legend", "--")
    output = node.commands.ask(*command, *names, most_s=60.0) if names else None
    rows = (line.split() for line in (output or "").splitlines())
    return {row[0]: {"load": row[1], "enabled": "", "active": row[2]} for row in rows if len(row) > 2}


def _read_stamp(node: Node, name: str) -> str | None:
    """Return the text of the stamp file with this name, or None if the node has none."""
    path = node.state_path(f"stamps/{name}")
    return path.read_text(encoding="utf-8") if path.is_file() else None


def _read_link(path: Path) -> str | None:
    """Return the target of a symbolic link, or None if the path is not one."""
    try:
        return os.fspath(path.readlink())
    except OSError:
        return None
