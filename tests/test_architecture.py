"""The house stays as docs/project/architecture.md draws it: who imports whom, who touches the world, how long things get."""

from __future__ import annotations

import ast
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import picluster
from picluster.features import FEATURES

HOUSE = Path(picluster.__file__).parent
MODULES = sorted(HOUSE.rglob("*.py"))

NUMBERS = {
    "__init__": 0,
    "errors": 0,
    "features": 0,
    "model": 1,
    "remote": 1,
    "ports": 2,
    "failover": 2,
    "membership": 2,
    "wire": 2,
    "discovery": 2,
    "imaging": 2,
    "inventory": 2,
    "jobs": 2,
    "backup": 2,
    "certificates": 2,
    "lights": 2,
    "provision": 2,
    "replication": 2,
    "services": 2,
    "sites": 2,
    "texts": 2,
    "trust": 2,
    "vitals": 2,
    "scan": 3,
    "adapters": 3,
    "simulated": 3,
    "tuning": 3,
    "web": 3,
    "setup": 4,
    "agent": 4,
    "controller": 4,
    "executor": 4,
    "flashing": 4,
    "replicator": 5,
    "companion": 5,
    "dashboard": 5,
    "doctor": 5,
    "lab": 5,
    "cli": 6,
}
"""By package; an import points to a smaller one."""
FEATURE_PARTS = {"inventory": 3, "node": 3, "worker": 6, "checks": 6, "panel": 6, "verbs": 7}
"""The parts of a feature (`picluster/features.py`) that others load by name."""

CHOOSE_ADAPTERS = {"cli", "lab", "adapters", "worker", "verbs"}
EXCEPTIONS = {
    "agent/entry.py": None,
    "companion/entry.py": None,
    "executor/entry.py": None,
    "replicator/client.py": {"picluster.volumes.system.replicator_request"},
    "replicator/entry.py": None,
    "dashboard/live.py": {"picluster.core.system.terminal"},
}
"""Modules of other packages that choose adapters too, and which; None: any."""

WORLD = {
    *(
        "asyncio",
        "ctypes",
        "fabric",
        "fcntl",
        "gpiozero",
        "ifaddr",
        "lgpio",
        "multiprocessing",
        "os",
        "paramiko",
        "pathlib",
        "pty",
        "resource",
        "rich",
        "secrets",
    ),
    *("select", "selectors", "shutil", "signal", "socket", "subprocess", "sys", "tempfile", "termios", "threading", "time"),
    *("tty", "zeroconf"),
}
"""Modules through which a program touches, or learns of, anything outside itself; and those that are slow to import."""
MAY_TOUCH = {
    "adapters": WORLD - {"rich", "subprocess"},
    "lab": WORLD - {"rich", "zeroconf", "gpiozero", "lgpio", "ifaddr", "fabric", "paramiko"},
    "agent": {"os", "pathlib", "secrets", "select", "sys", "threading", "time"},
    "executor": {"os", "pathlib", "select", "sys"},
    "replicator": {"pathlib", "select", "sys", "threading"},
    "companion": {"pathlib", "select", "sys", "threading", "time"},
    "worker": {"time"},
    "verbs": {"os", "pathlib", "rich", "sys", "time"},
    "dashboard": {"os", "rich", "sys", "time"},
    "cli": {"os", "pathlib", "sys", "time"},
    "wire": {"secrets"},
    "remote": {
        "fcntl",
        "os",
        "pathlib",
        "select",
        "shutil",
        "signal",
        "socket",
        "subprocess",
        "sys",
        "tempfile",
        "threading",
        "time",
    },
    "controller": {"fcntl", "pathlib", "threading", "time"},
    "flashing": {"pathlib", "threading", "time"},
}
"""Whatever is not named here is pure: it touches nothing."""
STARTS_PROGRAMS = {
    *("adapters/package_index.py", "adapters/fat.py", "adapters/block_devices.py", "adapters/decompression.py"),
    *("adapters/power_programs.py", "adapters/child_command.py", "adapters/service_checks.py"),
    *("adapters/btrfs.py", "adapters/jobs/connection.py", "adapters/jobs/parallel.py"),
    *("adapters/backup/restic.py", "adapters/backup/service_data.py", "adapters/backup/second_copy.py"),
    "adapters/disk_commands.py",
}
"""Modules of adapters that start a program, because what it does cannot be had otherwise."""

LONGEST_FUNCTION = 70


def place(path: Path) -> str:
    return path.relative_to(HOUSE).as_posix()


def package_of(path: Path) -> str:
    return path.relative_to(HOUSE).parts[0].removesuffix(".py")


def part_of(path: Path) -> str:
    """The part of a feature that it belongs to, or its package."""
    package, *inside = path.relative_to(HOUSE).with_suffix("").parts
    named = f"picluster.{package}" in FEATURES and inside and inside[0] in FEATURE_PARTS
    return inside[0] if named else package


def number_of(name: str) -> int:
    """Of a module, by its full name."""
    _, package, *inside = name.split(".")
    if f"picluster.{package}" in FEATURES and inside and inside[0] in FEATURE_PARTS:
        return FEATURE_PARTS[inside[0]]
    assert package in NUMBERS, f"{name}: its package has no number"
    return NUMBERS[package]


def imports(path: Path) -> Iterator[str]:
    """The full names of all modules that it imports, wherever in it."""
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{place(path)} imports relatively; name the package"
            assert node.module is not None
            yield node.module
            # `from picluster.adapters import mdns` imports a module too.
            yield from (f"{node.module}.{alias.name}" for alias in node.names if is_module(f"{node.module}.{alias.name}"))


def is_module(name: str) -> bool:
    path = HOUSE.parent.joinpath(*name.split("."))
    return path.with_suffix(".py").exists() or (path / "__init__.py").exists()


def housemates(path: Path) -> set[str]:
    return {name for name in imports(path) if name.startswith("picluster.")}


@pytest.mark.parametrize("path", MODULES, ids=place)
def test_an_import_points_to_a_smaller_number(path: Path) -> None:
    own = "picluster." + place(path).removesuffix(".py").replace("/", ".")
    for name in housemates(path):
        within = name.split(".")[1] == package_of(path)
        allowed = number_of(name) <= number_of(own) if within else number_of(name) < number_of(own)
        assert allowed, f"{place(path)} ({number_of(own)}) imports {name} ({number_of(name)})"


def test_only_who_chooses_adapters_imports_them() -> None:
    for path in MODULES:
        chosen = {name for name in housemates(path) if name.startswith("picluster.adapters.")}
        if part_of(path) in CHOOSE_ADAPTERS or not chosen:
            continue
        assert place(path) in EXCEPTIONS, f"{place(path)} imports {chosen}: let it be handed a port instead"
        allowed = EXCEPTIONS[place(path)]
        assert allowed is None or chosen == allowed


@pytest.mark.parametrize("path", MODULES, ids=place)
def test_only_who_may_touches_the_world(path: Path) -> None:
    touched = {name.split(".")[0] for name in imports(path)} & WORLD
    allowed = MAY_TOUCH.get(part_of(path), set()) | ({"subprocess"} if place(path) in STARTS_PROGRAMS else set())
    assert touched <= allowed, f"{place(path)}: {touched}"


@pytest.mark.parametrize("path", MODULES, ids=place)
def test_every_module_teaches_and_no_function_gets_too_long(path: Path) -> None:
    text = path.read_text(encoding="utf-8")
    tree = ast.parse(text)
    assert not text or ast.get_docstring(tree) or path.name == "__init__.py", f"{place(path)} has no docstring"
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            assert (node.end_lineno or 0) - node.lineno < LONGEST_FUNCTION, f"{place(path)}: {node.name}"


def test_the_drawing_shows_every_room() -> None:
    """docs/project/architecture.md names each package with its number."""
    drawing = (HOUSE.parent / "docs/project/architecture.md").read_text(encoding="utf-8")
    words = [line.split()[:2] for line in drawing.splitlines()]
    for room, number in NUMBERS.items():
        names = ([f"{room}/", str(number)], [f"{room}.py", str(number)])
        assert room == "__init__" or names[0] in words or names[1] in words, f"{room} {number} is not in the drawing"
    assert {package_of(path) for path in MODULES} == set(NUMBERS)


def loaded_by(*modules: str) -> set[str]:
    """All modules that the command line loads with these."""
    program = f"import picluster.cli.main, {', '.join(modules)}, sys; print(*sys.modules)"
    run = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=60)
    return set(run.stdout.split())


def test_the_agent_starts_light() -> None:
    """What it loads before its first word: no dashboard, no lab, nothing that a Pi Zero would need seconds for."""
    loaded = loaded_by("picluster.agent.commands.agent")
    assert "picluster.agent.daemon" in loaded
    heavy = {
        "asyncio",
        "email",
        "fabric",
        "http",
        "hypothesis",
        "logging.config",
        "multiprocessing",
        "paramiko",
        "rich",
        "ssl",
        "unittest",
        "zeroconf",
    }
    assert not heavy & loaded
    rooms = {name.split(".")[1] for name in loaded if name.startswith("picluster.")}
    rooms -= {"lights", "web", "backup"}  # of features the command line knows the verbs
    assert not rooms & {"controller", "dashboard", "scan", "setup", "lab", "provision", "remote", "simulated", "trust"}
    assert {name for name in loaded if name.startswith("picluster.lights.")} <= {"picluster.lights.commands"}


def test_the_companion_loads_no_rules_of_failover() -> None:
    assert "picluster.failover.member" not in loaded_by("picluster.agent.commands.companion")


def test_a_cluster_is_begun_without_the_libraries_for_ssh() -> None:
    """Keys are made for it, and nobody logs in anywhere."""
    assert not {"fabric", "paramiko"} & loaded_by("picluster.controller.commands.new", "picluster.provision.ssh.keys")


def test_a_job_begins_without_the_libraries_for_ssh() -> None:
    """OpenSSH connects, and its first piece is to run soon after Enter."""
    assert not {"fabric", "paramiko", "rich"} & loaded_by("picluster.jobs.commands.spread")
