"""Derives a one-off container from the installed unit of a service, for `services run` and for the files of a stopped app.

It runs in a transient unit in the service's slice, so the executor and the replicator pause or kill it with the service. It
ends when the service's own unit starts or stops, so the two never disagree on whether the volumes are open.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import container_unit_name
from picluster.core.model.serialization import to_plain
from picluster.runtime.places import HOOKS, PINS
from picluster.runtime.unit_settings import SETTING, UnitSettings, parse_settings

PROGRAM = ("/opt/picluster/bin/python3", "-I", "-B", "-m", "picluster.runtime.system.one_off")
LABEL = "picluster.one-off"
INHERITED = (
    *("Wants", "After", "Slice", "Environment", "EnvironmentFile", "OOMPolicy"),
    *("MemoryMax", "MemorySwapMax", "CPUWeight", "CPUQuota", "AllowedCPUs", "TasksMax"),
)
"""The settings that the transient unit takes from the service's unit."""
SUPERVISION = re.compile(
    r"--(name|rm|detach|sdnotify|attach|log-[a-z]+|health[a-z-]*|tty|interactive|publish)(=.*)?", re.DOTALL
)
NETWORK = re.compile(
    rf"--(network|ip|mac-address|add-host|dns|dns-[a-z]+)=.*|--sysctl=net\..*|--hooks-dir={re.escape(HOOKS)}", re.DOTALL
)
FOREIGN_NETWORK = re.compile(r"--network=(host|none|container:.*)")
PROCESS = re.compile(r"--(entrypoint|workdir|device|init|sysctl)(=.*)?", re.DOTALL)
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
        """None for a unit of picluster 0.8.0 or earlier."""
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

    def build_settings(self) -> UnitSettings:
        settings = self.unit.settings
        assert settings is not None
        return UnitSettings(
            settings.image,
            self._build_podman_command(settings),
            stop_s=settings.stop_s,
            user=settings.user,
            shares=settings.shares,
            needs_firewall=settings.needs_firewall,
            seeds=() if self.is_container_running else settings.seeds,
            preparations=self._choose_preparations(settings.preparations),
            database_logs=() if self.is_container_running else settings.database_logs,
            values_file=settings.values_file,
        )

    def _choose_preparations(self, preparations: Sequence[Sequence[str]]) -> Sequence[Sequence[str]]:
        if self.order.is_for_files:
            return preparations
        if self.is_container_running:
            return [preparation for preparation in preparations if preparation[0] == "pin"]
        return [("layer", "", ""), *(preparation for preparation in preparations if preparation[0] in ("create", "pin"))]

    def _build_podman_command(self, settings: UnitSettings) -> list[str]:
        order = self.order
        image_position = settings.podman.index(settings.image)
        old_pins, new_pins = (f"--volume={PINS}/{name}/" for name in (order.service, self.container))
        options = [word.replace(old_pins, new_pins) for word in settings.podman[2:image_position]]
        options = [word for word in options if not SUPERVISION.fullmatch(word)]
        options += [f"--name={self.container}", f"--label={LABEL}={order.service}", "--sdnotify=ignore", "--log-driver=none"]
        if order.is_for_files:
            options = [word for word in options if not NETWORK.fullmatch(word) and not PROCESS.fullmatch(word)]
            return [*settings.podman[:2], *options, "--network=none", f"--entrypoint={EXISTING_PROGRAM}", settings.image]
        if self.is_container_running and not any(map(FOREIGN_NETWORK.fullmatch, options)):
            options = [*(word for word in options if not NETWORK.fullmatch(word)), f"--network=container:{order.service}"]
        options += ["--rm", "--interactive", *["--tty", "--env=TERM=xterm"] * order.has_terminal, *order.options]
        has_entrypoint = any(word.startswith("--entrypoint=") for word in order.options)
        command = order.command or (() if has_entrypoint else settings.podman[image_position + 1 :])
        return [*settings.podman[:2], *options, settings.image, *command]
