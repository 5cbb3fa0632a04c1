"""Derives a one-off container from the installed unit of a service, for `services run` and for the files of a stopped app.

It runs in a transient unit in the service's slice, so the executor and the replicator pause or kill it with the service. It
ends when the service's own unit starts or stops, so the two never disagree on whether the volumes are open.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import container_unit_name
from picluster.core.model.serialization import to_plain
from picluster.runtime.migrations import parse_settings
from picluster.runtime.places import PINS
from picluster.runtime.rules.podman_arguments import add_options
from picluster.runtime.unit_settings import SETTING, Layer, UnitSettings

PROGRAM = ("/opt/picluster/bin/python3", "-I", "-B", "-m", "picluster.runtime.system.one_off")
LABEL = "picluster.one-off"
INHERITED = (
    *("Wants", "After", "Slice", "Environment", "EnvironmentFile", "OOMPolicy"),
    *("MemoryMax", "MemorySwapMax", "CPUWeight", "CPUQuota", "AllowedCPUs", "TasksMax"),
)
"""The settings that the transient unit takes from the service's unit."""
EXISTING_PROGRAM = "/proc/self/exe"
"""crun wants an entry point that exists, even for a container that is never started."""


@frozen_dataclass
class OneOff:
    """What the controller asks a node to run."""

    service: str
    command: tuple[str, ...] = ()
    options: tuple[str, ...] = ()
    """Further options of `podman run`, which override those of the service."""
    has_terminal: bool = False
    is_for_files: bool = False
    """Whether the container gets the service's layer, and is not started. `command` then runs on the node."""

    def list_words(self) -> list[str]:
        """Return the node's command line."""
        return [*PROGRAM, json.dumps(to_plain(self))]

    @property
    def unit(self) -> str:
        return f"picluster-run-{self.service}.service"


@frozen_dataclass
class InstalledUnit:
    text: str
    """The unit with its drop-ins."""

    def list_values(self, *keys: str) -> list[str]:
        """Return the lines that set one of these keys."""
        return [line for line in self.text.split("\n") if line.partition("=")[0] in keys]

    @property
    def settings(self) -> UnitSettings | None:
        """None if the node has no such unit."""
        lines = [line.removeprefix(SETTING) for line in self.list_values(SETTING.removesuffix("="))]
        return parse_settings(re.sub(r"\\(\\)|%(%)", r"\1\2", "\n".join(lines)))[0] if lines else None

    @property
    def conditions(self) -> list[list[str]]:
        """The commands that decide whether the service may start."""
        lines = (line.partition("=")[2].removeprefix("+") for line in self.list_values("ExecCondition", "ExecStartPre"))
        return [shlex.split(re.sub(r"%(%)|\$(\$)", r"\1\2", line)) for line in lines]

    @property
    def is_leased(self) -> bool:
        return bool(self.list_values("Slice"))

    def list_admission_values(self, key: str) -> list[str]:
        """`picluster.runtime.system.admission.admit` lists the keys."""
        words = (word for command in self.conditions if command[1:2] == ["admit"] for word in command)
        return [word.partition("=")[2] for word in words if word.startswith(f"{key}=")]


@frozen_dataclass
class OneOffPlan:
    order: OneOff
    unit: InstalledUnit
    is_unit_active: bool
    """Whether the service's unit keeps the volumes open."""
    is_container_running: bool

    @property
    def container(self) -> str:
        """Other containers know the service by its name and address, so a one-off takes these if they are free."""
        return f"{self.order.service}.run" if self.is_container_running else self.order.service

    @property
    def volumes_to_open(self) -> list[str]:
        return [] if self.is_unit_active else self.unit.list_admission_values("volume")

    def list_unit_properties(self) -> Iterator[str]:
        """systemd stops the one-off first, whichever of the two units is ordered after the other (man 5 systemd.unit)."""
        service_unit = container_unit_name(self.order.service)
        yield from (line for line in self.unit.list_values(*INHERITED) if "PODMAN_SYSTEMD_UNIT" not in line)
        if self.is_unit_active:
            yield from (f"{key}={service_unit}" for key in ("Requisite", "BindsTo", "After"))
        else:
            yield from (f"{key}={service_unit}" for key in ("Conflicts", "Before"))

    def build_settings(self, reveal: Callable[[UnitSettings], UnitSettings] = lambda settings: settings) -> UnitSettings:
        """`reveal` puts the private values into the unit's settings, before those of the order override them."""
        installed = self.unit.settings
        assert installed is not None
        order = self.order
        old_pins, new_pins = (f"{PINS}/{name}/" for name in (order.service, self.container))
        options = [f"--name={self.container}", f"--label={LABEL}={order.service}", "--sdnotify=ignore", "--log-driver=none"]
        settings = reveal(installed)._replace(
            mounts=[mount._replace(source=mount.source.replace(old_pins, new_pins)) for mount in installed.mounts],
            service_options=(),
            log="",
            ports=(),
            awaited_ports=(),
            private_ports=(),
            notes_end=False,
        )
        settings = add_options(settings, options)
        if self.is_container_running:
            settings = settings._replace(seeds=(), database_logs=())
        if order.is_for_files:
            settings = _replace_network(settings, "none")
            return settings._replace(entrypoint=EXISTING_PROGRAM, command=(), working_directory="", process_options=())
        return self._adapt_to_command(
            settings._replace(layer=Layer("", ""), data_volume="", adoptions=(), filled_folders=())
        )

    def _adapt_to_command(self, settings: UnitSettings) -> UnitSettings:
        order = self.order
        if self.is_container_running:
            settings = settings._replace(layer=None, created_folders=())
            if not any(network in ("host", "none") or network.startswith("container:") for network in settings.networks):
                settings = _replace_network(settings, f"container:{order.service}")
        has_entrypoint = add_options(UnitSettings("", ""), order.options).entrypoint is not None
        settings = settings._replace(command=order.command or (() if has_entrypoint else settings.command))
        terminal = ["--tty", "--env=TERM=xterm"] if order.has_terminal else []
        return add_options(settings, ["--rm", "--interactive", *terminal, *order.options])


def _replace_network(settings: UnitSettings, network: str) -> UnitSettings:
    return settings._replace(networks=[network], network_options=(), has_name_server=False)
