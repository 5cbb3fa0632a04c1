"""The running kernel: its settings (man 8 sysctl), by names such as `net.ipv4.ip_forward`, and its modules."""

from __future__ import annotations

import os
from pathlib import Path

from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node

SWAPPED = {ord("."): "/", ord("/"): "."}
"""Name to path and back: a dot in an interface's name is written as a slash."""


def setting(node: Node, name: str) -> str | None:
    """The present value, with single blanks; None if there is no such setting."""
    try:
        return " ".join(_file_of(node, name).read_text(encoding="utf-8").split())
    except OSError:
        return None


def set_setting(node: Node, name: str, value: str) -> None:
    """Raises Failure where the kernel refuses."""
    try:
        _file_of(node, name).write_text(f"{value}\n", encoding="utf-8")
    except OSError as error:
        raise Failure(f"the kernel refuses {value!r} for {name}: {error.strerror}") from error


def lacks_module(node: Node, name: str) -> bool:
    """Whether the kernel neither has it built in nor can load it (man 5 modules.dep). False where nobody can tell: in a
    container, or after an update that has removed the files of the kernel that still runs."""
    place = f"/lib/modules/{os.uname().release}"
    known = "".join(node.text(f"{place}/{file}") for file in ("modules.dep", "modules.builtin"))
    return bool(known) and f"/{name}.ko" not in known and not node.at(f"/sys/module/{name}").exists()


def _file_of(node: Node, name: str) -> Path:
    return node.at(f"/proc/sys/{name.translate(SWAPPED)}")
