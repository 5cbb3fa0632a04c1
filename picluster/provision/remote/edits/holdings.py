"""Reports what a node has of volumes: its inventory, their files, the voter's records, and what is at their paths."""

from __future__ import annotations

import json
import os
import re
import time
from pathlib import Path
from typing import Any

from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.protocol import Talk

INVENTORY = "/etc/picluster/cluster.toml"
PLACE = "/var/lib/picluster-volumes"
RECORDS = f"{PLACE}/records.json"
JOURNAL = f"{STATE}/edit.json"
LEFT = f"{STATE}/left-volumes.json"
MEASURE_S = 60.0


def serve(talk: Talk, node: Node, request: dict[str, Any]) -> None:
    """The request `holdings`."""
    talk.say("holdings", **look(node, request.get("paths", [])))


def look(node: Node, paths: list[str]) -> dict[str, Any]:
    """The fields of `Holdings`."""
    files = [file for kind in ("btrfs", "drbd") for file in node.at(PLACE).glob(f"*.{kind}")]
    return {
        "inventory": node.text(INVENTORY),
        "files": {file.name: round(file.stat().st_size / 1_000_000) for file in files},
        "records": read(node, RECORDS),
        "copies": {top.name: copy for top in node.at(PLACE).glob("*") if (copy := _newest_copy(top))},
        "left": read(node, LEFT),
        "journal": read(node, JOURNAL),
        "mounts": [*(path for path, is_ours in mounts(node).items() if not is_ours), *_planned_mounts(node)],
        "filled": {path: _used_bytes(node, path) for path in paths if has_files(node.at(path))},
        "free": {path: _free_bytes(node, path) for path in (PLACE, *paths)},
    }


def _newest_copy(top: Path) -> dict[str, Any]:
    """The fields of `Copy`; empty if there is no data (`picluster.volumes.system.btrfs` has the layout)."""
    marks = sorted(top.glob("*-*.done"), key=lambda mark: [int(number) for number in re.findall(r"\d+", mark.name)])
    try:
        newest = marks[-1] if marks else top / "turn"
        return {"snapshot": newest.stem if marks else "", "age_s": max(0.0, time.time() - newest.stat().st_mtime)}
    except OSError:
        return {}


def read(node: Node, path: str) -> dict[str, Any]:
    """A JSON file; empty if it is missing. Raises Failure if it is damaged, so that it never looks like a new one."""
    try:
        return dict(json.loads(node.at(path).read_bytes()))
    except FileNotFoundError:
        return {}
    except (OSError, TypeError, ValueError) as error:
        raise Failure(f"{path} cannot be read ({error}). Check the card: dmesg") from error


def has_files(folder: Path) -> bool:
    """A new ext4 counts as empty."""
    return folder.is_dir() and any(file.name != "lost+found" for file in folder.iterdir())


def mounts(node: Node) -> dict[str, bool]:
    """By mount point, whether it has a volume of picluster (man 5 proc_pid_mountinfo)."""
    lines = [line.split() for line in node.text("/proc/self/mountinfo").splitlines()]
    devices = {words[2] for words in lines if words[4].startswith(f"{PLACE}/") and "btrfs" in words}
    ours = [words for words in lines if words[2] in devices or words[-2].startswith("/dev/drbd")]
    return {_unescaped(words[4]): words in ours for words in lines}


def _planned_mounts(node: Node) -> list[str]:
    """A disk in /etc/fstab may be unplugged just now."""
    lines = (line.split() for line in node.text("/etc/fstab").splitlines())
    return [_unescaped(words[1]).rstrip("/") for words in lines if len(words) > 2 and not words[0].startswith("#")]


def _unescaped(path: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), path)


def _used_bytes(node: Node, path: str) -> int:
    """0 if that cannot be found out quickly."""
    said = node.commands.ask("du", "-sxk", f"{node.at(path)}/", most_s=MEASURE_S)
    return int(said.split()[0]) * 1024 if said else 0


def _free_bytes(node: Node, path: str) -> int:
    """Once the volume at this path is closed."""
    place = node.at(path).parent if mounts(node).get(path) else node.at(path)
    found = os.statvfs(next(folder for folder in (place, *place.parents) if folder.exists()))
    return found.f_bavail * found.f_frsize
