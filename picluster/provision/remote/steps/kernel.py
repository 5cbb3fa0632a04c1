"""The running kernel: its settings (man 8 sysctl), by names such as `net.ipv4.ip_forward`, and its modules."""

from __future__ import annotations

import os
from pathlib import Path

from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node

DOTS_AND_SLASHES = {ord("."): "/", ord("/"): "."}
"""Name to path and back: a dot in an interface's name is written as a slash."""


def read_sysctl(node: Node, name: str) -> str | None:
    """Return the value of a kernel setting, with single spaces, or None if there is no such setting."""
    try:
        return " ".join(_locate_sysctl(node, name).read_text(encoding="utf-8").split())
    except OSError:
        return None


def write_sysctl(node: Node, name: str, value: str) -> None:
    """Change a setting of the running kernel. Raises Failure if the kernel refuses."""
    try:
        _locate_sysctl(node, name).write_text(f"{value}\n", encoding="utf-8")
    except OSError as error:
        raise Failure(f"the kernel rejected {value!r} for {name}: {error.strerror}") from error


def lacks_module(node: Node, name: str) -> bool:
    """Return whether the kernel neither has this module built in nor can load it (man 5 modules.dep). This is False if
    nobody can tell: in a container, or after an update that has removed the files of the running kernel."""
    folder = f"/lib/modules/{os.uname().release}"
    module_lists = "".join(node.read_if_possible(f"{folder}/{file}") for file in ("modules.dep", "modules.builtin"))
    return bool(module_lists) and f"/{name}.ko" not in module_lists and not node.locate(f"/sys/module/{name}").exists()


def _locate_sysctl(node: Node, name: str) -> Path:
    return node.locate(f"/proc/sys/{name.translate(DOTS_AND_SLASHES)}")
