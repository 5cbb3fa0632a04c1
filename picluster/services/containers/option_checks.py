"""Finds the arguments in a container's `options` and commands that Podman would refuse or misread."""

from __future__ import annotations

import re
from collections.abc import Iterator

from picluster.core.model.containers import Container, PodmanOption
from picluster.core.private_values import HIDDEN
from picluster.core.unit_steps import SECRET_WORD
from picluster.inventory.value_reader import find_closest_match, quote_value
from picluster.services.containers.option_names import KNOWN_OPTIONS

LIMIT = re.compile(r"--(?:memory|cpu|pids-limit|blkio-|device-(?:read|write)-|oom-kill-disable|cgroup-conf).*")
CONFLICTS = {
    "--restart": ("picluster restarts the container itself", "Delete it"),
    "--name": ("the container is named after its service", "Delete it"),
    "--pod": ("picluster does not create pods", 'Set network = "container:SERVICE"'),
    "--link": ("Podman does not support links", "Use --ip and --add-host"),
}

OptionProblem = tuple[str, str, str]
"""The key, what is wrong, and what to do."""


def find_option_problems(container: Container) -> Iterator[OptionProblem]:
    """Yield the key, the problem and its fix for each option or command that Podman would refuse or misread."""
    for option in container.unknown_options:
        yield from (("options", *problem) for problem in _check_unknown_option(option))
    if container.limits.memory_mb == 1:
        yield (
            "options",
            "the memory limit is 1 MB or less",
            "Add a unit, as in --memory=512m, because --memory=512 means 512 bytes",
        )
    if container.namespaces.pid == "host":
        yield "options", "Podman refuses --pid=host for a container in the control group of its unit", "Delete it"
    looks_like_command_line = len(container.command) == 1 and re.match(r"[\w/.-]+ +-", container.command[0])
    is_misread = looks_like_command_line and container.entrypoint is None
    commands = (
        ("command", container.command if is_misread else ()),
        ("ready", container.ready),
        ("check", container.health),
    )
    for key, arguments in commands:
        if len(arguments) == 1 and " " in arguments[0]:
            name = HIDDEN if key in container.private_settings else quote_value(arguments[0])
            yield key, f"there is no program named {name}", "Quote each argument separately"


def _check_unknown_option(option: PodmanOption) -> Iterator[tuple[str, str]]:
    """Yield the problem and its fix, if an option that picluster would pass on unread cannot work with Podman."""
    name = option.name
    if match := re.fullmatch(r"(--?[a-z-]+) +(.*)", name):
        yield f"Podman receives {quote_value(name)} as a single argument", f"Write {quote_value(f'{match[1]}={match[2]}')}"
    elif name in CONFLICTS:
        reason, fix = CONFLICTS[name]
        yield f"{name} does not work because {reason}", fix
    elif name.startswith("--") and name[2:] not in KNOWN_OPTIONS:
        similar_name = find_closest_match(name[2:], KNOWN_OPTIONS)
        yield (
            f"Podman has no option {quote_value(name)}",
            f"Perhaps you mean --{similar_name}" if similar_name else "See man podman-run",
        )
    elif not name.startswith("-") and not SECRET_WORD.fullmatch(name):
        yield f"Podman would treat {quote_value(name)} as the image name", "Move it to command, or use --OPTION=VALUE"
    elif LIMIT.fullmatch(name):
        fix = "Valid limits look like --memory=512m, --cpus=1.5 and --pids-limit=200"
        yield f"{quote_value(name)} has no effect, or its value is not valid", fix
