"""Runs second copies of services that belong together, in a network of their own, judges them, and removes every trace."""

from __future__ import annotations

import base64
import fcntl
import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from picluster.core.model.containers import IMAGES
from picluster.core.model.service_notes import end_note, note_path
from picluster.core.model.services import Check, Service
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.core.system.programs import run
from picluster.core.units import MEGABYTE
from picluster.errors import BackupError
from picluster.services.containers.container_mounts import option_values
from picluster.services.containers.docker_defaults import SYSCTLS
from picluster.services.containers.image import read_health_check
from picluster.services.containers.install import unit_text
from picluster.services.rehearsals.copy_units import NAME, container_copy, inner_check, limits, unit_copy
from picluster.services.system.health_checks import problem_of
from picluster.services.updates.system.units import StartProgress, follow, journal_since, state_of, trials_of

UNITS = Path("/run/systemd/system")
LOCK = Path("/run/picluster-second-copy.lock")
SCRATCH = Path("/run", NAME)
ROOT = SCRATCH / "root"
SCRATCH_BYTES = 256_000_000
MEMORY_SHARE, LEAST_MEMORY_MB = 0.8, 64
"""Of the free memory, what the copies may use."""
GATEWAY, PREFIX = "10.88.0.1", 16
"""Of Podman's default network."""
VANISHED_S = 5
Step = Mapping[str, Any]
_run = partial(run, most_s=120.0, kind=BackupError)


class SecondCopy:
    """Of these services, in the order of their start. Their volumes are at their paths below `place`; `steps` are those that
    would put another version in place. Every method raises BackupError."""

    def __init__(self, services: Sequence[Service], place: str, steps: Sequence[Step] = ()) -> None:
        self._services, self._place, self._steps = services, place, steps
        self._names = {service.name: f"{NAME}-{number}" if number else NAME for number, service in enumerate(services)}
        self._started_s: dict[str, float] = {}
        self.ready_s = 0.0
        """How long all of them took to answer."""

    def outcome(self, watch_s: float, say: Callable[[str], None], addresses: Sequence[str]) -> tuple[str, tuple[str, ...]]:
        """Why they fail, and the last lines of the program; empty if they work. `addresses` are the floating ones."""
        with ExitStack() as stack:
            try:
                fcntl.flock(stack.enter_context(LOCK.open("w")), fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError as error:
                raise BackupError("another rehearsal is under way") from error
            _clean_up()
            spaces = stack.enter_context(networks(self._services, addresses))
            stack.callback(_clean_up)
            self._install(spaces)

            def ask(service: Service, check: Check) -> str:
                with spaces[service.name].entered():
                    return problem_of(inner_check(check, service.ports, self._names[service.name]))

            began_s = time.time()
            progress = StartProgress(
                say, [f"{self._place}{volume.path}" for service in self._services for volume in service.volumes]
            )
            copies = [replace(service, unit=f"{self._names[service.name]}.service") for service in self._services]
            trials = trials_of(copies, progress, watch_s, restarts=False, ask=ask)

            def start_next() -> str:
                now_s = time.monotonic()
                for unit, trial in trials.items():
                    if unit not in self._started_s and all(need.ready_s <= now_s for need in trial.needs):
                        self._started_s[unit] = now_s
                        _run("systemctl", "start", "--no-block", unit)
                    # systemd forgets a unit that has ended without an error, maybe before the first look.
                    elif now_s > self._started_s.get(unit, now_s) + VANISHED_S and not trial.has_begun:
                        return "" if state_of(unit).invocation else f"{trial.service.name} ended by itself"
                return ""

            unit, reason = follow(trials, progress, start_next)
            self.ready_s = max(trial.answers_s or 0.0 for trial in trials.values()) - min(self._started_s.values())
            return reason, journal_since(unit, began_s) if reason else ()

    def _install(self, spaces: Mapping[str, NetworkNamespace]) -> None:
        SCRATCH.mkdir(mode=0o755)
        _run("mount", "-t", "tmpfs", "-o", f"mode=755,size={SCRATCH_BYTES}", "tmpfs", str(SCRATCH))
        for name in ("root", "upper", "work", "files"):
            (SCRATCH / name).mkdir(mode=0o700 if name == "files" else 0o755)
        if not all(service.container for service in self._services):  # a system that forgets what is written there
            _run(
                "mount",
                "-t",
                "overlay",
                "-o",
                f"lowerdir=/,upperdir={SCRATCH}/upper,workdir={SCRATCH}/work",
                "overlay",
                str(ROOT),
            )
        UNITS.mkdir(parents=True, exist_ok=True)
        for service in self._services:
            text = self._container_text(service) if service.container else self._unit_text(service)
            text += limits(int(free_memory() * MEMORY_SHARE), _path_of(spaces[service.name]))
            (UNITS / f"{self._names[service.name]}.service").write_text(text, encoding="utf-8")
        _run("systemctl", "daemon-reload")

    def _container_text(self, service: Service) -> str:
        assert service.container is not None
        written = self._write_below(SCRATCH / "files")
        second, container = container_copy(service, service.container, self._place, self._names[service.name])
        mounts = tuple(replace(mount, source=written.get(mount.source, mount.source)) for mount in container.mounts)
        seeds = (replace(seed, archive=written.get(seed.archive, seed.archive)) for seed in second.seeds)
        second = replace(second, seeds=tuple(seeds))
        new = [
            Path(step["target"]) for step in self._steps if step["do"] == "image_link" and step["service"] == service.name
        ]
        image = new[-1] if new else Path(IMAGES, service.name)
        number = new[-1].name if new else image_number(service.name)
        health: tuple[str, ...] = ()
        with suppress(OSError):  # Podman's store keeps an image's configuration under its digest, in base64
            health = read_health_check((image / f"={base64.b64encode(f'sha256:{number}'.encode()).decode()}").read_bytes())
        Path(note_path(end_note(second.name))).unlink(missing_ok=True)
        return unit_text(second, replace(container, mounts=mounts), number, health=health)

    def _unit_text(self, service: Service) -> str:
        """From the files of the first copy's unit, without those that tie it to its lease and to an update."""
        lines = _run("systemctl", "show", "--property=FragmentPath,DropInPaths,User,Group,RuntimeDirectory", service.unit)
        shown = dict(line.split("=", 1) for line in lines.splitlines() if "=" in line)
        files = {path: path for path in (shown.get("FragmentPath", ""), *shown.get("DropInPaths", "").split()) if path}
        written = self._write_below(ROOT).items()
        files |= {path: new for path, new in written if path.startswith("/etc/systemd/") and f"/{service.unit}" in path}
        texts = [Path(file).read_text(encoding="utf-8") for path, file in files.items() if ".d/picluster." not in path]
        if not texts:
            raise BackupError(f"systemd knows no unit {service.unit}. Run picluster up")
        return unit_copy(texts, service, shown, str(ROOT), self._place)

    def _write_below(self, root: Path) -> dict[str, str]:
        """The files of the other version; returns where each is, by its path."""
        written = {}
        for step in (step for step in self._steps if step["do"] == "write"):
            file = Path(f"{root}{step['path']}")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.unlink(missing_ok=True)  # a link would lead out of the folder
            file.touch(0o600)
            file.write_bytes(base64.b64decode(step["content"]))
            file.chmod(step["mode"])
            written[step["path"]] = str(file)
        return written


@contextmanager
def networks(services: Sequence[Service], addresses: Sequence[str]) -> Iterator[dict[str, NetworkNamespace]]:
    """By service. Containers find each other by their fixed IP addresses, so each of these gets a network behind a bridge.
    All others share the one that stands for the node. Nothing leads out, and all ends with its last process."""
    with ExitStack() as stack:

        def create() -> NetworkNamespace:
            space = stack.enter_context(NetworkNamespace.create())
            _ip(space, "link set lo up")
            with space.entered():
                for name, value in SYSCTLS.items():
                    Path("/proc/sys", name.replace(".", "/")).write_text(value, encoding="ascii")
            return space

        node, spaces = create(), dict[str, NetworkNamespace]()
        if len(services) > 1:
            _ip(node, "link add bridge0 up type bridge", f"address add {GATEWAY}/{PREFIX} dev bridge0")
            _ip(node, *(f"address add {address} dev lo" for address in addresses))
        for number, service in enumerate(services):
            container = service.container if len(services) > 1 else None
            spaces[service.name] = spaces.get(container.network_of, node) if container else node
            for fixed in option_values(container.options, "--ip")[-1:] if container else ():
                own = spaces[service.name] = create()
                _ip(node, f"link add copy{number} up master bridge0 type veth peer name eth0 netns {_path_of(own)}")
                _ip(own, f"address add {fixed}/{PREFIX} dev eth0", "link set eth0 up")
                _ip(own, *(f"route add {address} via {GATEWAY}" for address in addresses if ":" not in address))
        yield spaces


def _ip(space: NetworkNamespace, *lines: str) -> None:
    with space.entered():
        for line in lines:
            _run("ip", *line.split())


def _path_of(space: NetworkNamespace) -> str:
    return f"/proc/{os.getpid()}/fd/{space.fileno()}"


def _clean_up() -> None:
    """Remove what this rehearsal or an interrupted one has left."""
    for file in (
        files := sorted(UNITS.glob(f"{NAME}*.service"), key=lambda file: (len(file.name), file.name), reverse=True)
    ):
        for verb in ("stop", "reset-failed"):
            with suppress(BackupError):
                _run("systemctl", verb, file.name)
        file.unlink()
    if files:
        _run("systemctl", "daemon-reload")
    for place in (ROOT, SCRATCH):
        while place.is_mount():
            _run("umount", "--lazy", str(place))
    with suppress(FileNotFoundError):
        SCRATCH.rmdir()


def image_number(service: str) -> str:
    """The ID of the image that the service's container has."""
    try:
        return Path(IMAGES, service).readlink().name
    except OSError as error:
        raise BackupError(f"{service} has no image on this node. Run picluster up") from error


def free_memory() -> int:
    """The bytes that programs can still get (man 5 proc, MemAvailable)."""
    lines = Path("/proc/meminfo").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) * 1_024 for line in lines if line.startswith("MemAvailable:"))


def lack_of_memory(services: Sequence[Service]) -> str:
    """Empty if there is enough for their copies."""
    needed_mb = sum(max(service.memory_mb, LEAST_MEMORY_MB) for service in services)
    free_mb = int(free_memory() * MEMORY_SHARE) // MEGABYTE
    return f"a second copy needs {needed_mb} MB of memory, and would get {free_mb}" if free_mb < needed_mb else ""
