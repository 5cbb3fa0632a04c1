"""Runs second copies of services that belong together, in a network of their own, and judges them."""

from __future__ import annotations

import math
import os
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from picluster.core.model.containers import IMAGES, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.service_notes import exit_code
from picluster.core.model.services import Check, Service
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.core.system.programs import run
from picluster.core.units import MEGABYTE
from picluster.errors import BackupError
from picluster.services.containers.docker_defaults import SYSCTLS
from picluster.services.containers.image import read_health_check
from picluster.services.containers.install import UnitFile, build_unit
from picluster.services.program_log import COPY_LOGS
from picluster.services.rehearsals.copy_units import (
    NAME,
    SLICE,
    confine_unit,
    container_copy,
    inner_check,
    slice_text,
    unit_copy,
)
from picluster.services.rehearsals.system.overlays import mount_overlay
from picluster.services.rehearsals.system.stage import SCRATCH, UNITS, Stage, free_memory, has_hit_its_limit
from picluster.services.system.health_checks import problem_of
from picluster.services.system.stored_images import read_image_configuration
from picluster.services.updates.items import FileItem, ImageItem, Item
from picluster.services.updates.system.units import StartProgress, follow, journal_since, state_of, trials_of
from picluster.services.updates.trial import Trial

ROOT = SCRATCH / "root"
SCRATCH_BYTES = 256_000_000
MEMORY_SHARE, LEAST_MEMORY_MB = 0.8, 64
"""Of the free memory, what the copies may use."""
GATEWAY, PREFIX = "10.88.0.1", 16
"""Of Podman's default network."""
CONDITIONS = {f"picluster{kind}.conf" for kind in ("", ".folders", ".update", "-orders", "-await", "-edit", "-restore")}
"""These drop-ins tie a unit to its lease, its data and its updates, so its copy does not get them."""
VANISHED_S = 5
RESTARTS = 5
"""As in a takeover, of a container that may have ended because another one was not ready. The pauses double."""
ILLEGAL_INSTRUCTION = 132
SHARE_S = 30.0
KEPT_LINES = 60
"""The cause may stand before a long trace."""
_run = partial(run, most_s=120.0, kind=BackupError)


@dataclass(frozen=True, slots=True)
class Ending:
    reason: str = ""
    """Why the copies have failed; empty if they work."""
    part: str = ""
    lines: tuple[str, ...] = ()
    """The last ones of that part."""
    code: int | None = None
    answered: tuple[str, ...] = ()
    """Other parts."""
    ready_s: float = 0.0
    """How long all of them took to answer."""


class SecondCopy:
    """Of these services, in the order of their start. Their volumes are at their paths below `place`; `items` are those that
    would put another version in place. Every method raises BackupError."""

    def __init__(
        self, stage: Stage, inventory: Inventory, services: Sequence[Service], place: str, items: Sequence[Item] = ()
    ) -> None:
        self._stage, self._services, self._place, self._items = stage, services, place, items
        self._addresses = [str(floating.address) for floating in inventory.configuration.addresses]
        self._names = {service.name: f"{NAME}-{number}" if number else NAME for number, service in enumerate(services)}
        self._layers: dict[str, str] = {}
        self._started_s: dict[str, float] = {}
        self._restarts: dict[str, tuple[int, float]] = {}
        """By unit, how often it was restarted, and when it is next."""

    @property
    def has_covered_shares(self) -> bool:
        return bool(self._layers)

    def start_once(self, watch_s: float, say: Callable[[str], None]) -> Ending:
        """For data and versions that are in doubt: a second start may skip the migration that has failed."""
        with self._installed(quotes_checks=True) as ask:
            progress = StartProgress(say, self._paths())
            trials = trials_of(self._copies(), progress, watch_s, restarts=False, ask=ask)
            return self._follow(trials, trials, progress, lambda: None)

    def take_over(
        self, watch_s: float, sides: Collection[str], silent: Collection[str], guard: Callable[[], None]
    ) -> Ending:
        """As the executor would start them. `sides` are not judged, and the ports of the `silent` ones do not answer on the
        holder either. `guard` is called at each look."""
        for service in self._services:
            if lacking := next((share for share in _shares(service) if not _answers(share)), ""):
                return Ending(f"{lacking} is missing there, or its server does not answer", service.name)
        # The reason of a failure is published, and without a network a check may print what it otherwise never does.
        with self._installed(quotes_checks=False) as ask:
            progress = StartProgress(lambda _text: None, self._paths())
            copies = self._copies()
            trials = trials_of(
                copies, progress, watch_s, restarts=False, ask=ask, has_port=lambda one: one.name not in silent
            )
            for trial in trials.values():
                trial.crashes_allowed = (RESTARTS if self._services[1:] else 1) * bool(trial.service.restart)
            judged = {unit: trial for unit, trial in trials.items() if trial.service.name not in sides}
            return self._follow(trials, judged, progress, guard)

    def _copies(self) -> list[Service]:
        return [replace(service, unit=f"{self._names[service.name]}.service") for service in self._services]

    def _paths(self) -> list[str]:
        return [f"{self._place}{volume.path}" for service in self._services for volume in service.volumes]

    def _follow(
        self, trials: Mapping[str, Trial], judged: Mapping[str, Trial], progress: StartProgress, guard: Callable[[], None]
    ) -> Ending:
        began_s, culprits = time.time(), list[str]()

        def go_on() -> str:
            guard()
            self._stage.check()
            for unit, trial in trials.items():
                if unit not in judged and unit in self._started_s:
                    trial.look(time.monotonic(), state_of(unit))
                if reason := self._start(unit, trial):
                    culprits.append(unit)
                    if unit in judged:
                        return reason
            return ""

        unit, reason = follow(judged, progress, go_on)
        if not reason:
            return Ending(ready_s=max(one.answers_s or 0.0 for one in judged.values()) - min(self._started_s.values()))
        if has_hit_its_limit():
            raise BackupError("a second copy needs more memory than is free")
        if culprits:  # a database is a side part if nothing waits for it
            unit, reason = culprits[0], self._start(culprits[0], trials[culprits[0]]) or reason
        others = (one for key, one in trials.items() if key != unit and one.answers_s is not None and not one.is_down)
        lines, answered = journal_since(unit, began_s, shown=KEPT_LINES), tuple(one.service.name for one in others)
        return Ending(reason, trials[unit].service.name, lines, exit_code(trials[unit].ending), answered)

    def _start(self, unit: str, trial: Trial) -> str:
        """If its time has come. Returns why it is given up."""
        now_s, is_patient = time.monotonic(), unit in self._restarts or trial.crashes_allowed > 0
        if unit not in self._started_s:
            if all(need.is_active if is_patient else need.ready_s <= now_s for need in trial.needs):
                self._started_s[unit] = now_s
                self._restarts |= {unit: (0, math.inf)} if is_patient else {}
                _run("systemctl", "start", "--no-block", unit)
        elif exit_code(trial.ending) == ILLEGAL_INSTRUCTION:
            return f'{trial.service.name} ends with "Illegal instruction"'
        elif is_patient and trial.is_down and state_of(unit).active in ("inactive", "failed"):
            count, due_s = self._restarts[unit]
            self._restarts[unit] = (count + 1, math.inf) if now_s >= due_s else (count, min(due_s, now_s + 2**count / 4))
            if now_s >= due_s:
                _run("systemctl", "start", "--no-block", unit)
        # systemd forgets a unit that has ended without an error, maybe before the first look.
        elif now_s > self._started_s[unit] + VANISHED_S and not (trial.has_begun or trial.is_down):
            return "" if state_of(unit).invocation else f"{trial.service.name} ended by itself"
        return ""

    @contextmanager
    def _installed(self, *, quotes_checks: bool) -> Iterator[Callable[[Service, Check], str]]:
        """Gives the function that checks a copy."""
        with networks(self._services, self._addresses) as spaces, self._stage.cleared():

            def ask(service: Service, check: Check) -> str:
                with spaces[service.name].entered():
                    inner = inner_check(check, service, self._names[service.name])
                    return problem_of(inner, quotes_output=quotes_checks)

            self._install(spaces)
            yield ask

    def _install(self, spaces: Mapping[str, NetworkNamespace]) -> None:
        SCRATCH.mkdir(mode=0o755)
        _run("mount", "-t", "tmpfs", "-o", f"mode=755,size={SCRATCH_BYTES}", "tmpfs", str(SCRATCH))
        for folder in (SCRATCH / "files", Path(COPY_LOGS)):
            folder.mkdir(mode=0o700)
        if not all(service.container for service in self._services):
            mount_overlay("/", ROOT)
        for number, source in enumerate(dict.fromkeys(path for one in self._services for path in _written_shares(one))):
            with suppress(BackupError, OSError):  # some file systems cannot be covered, so the share is read-only
                layer = SCRATCH / f"share-{number}"
                mount_overlay(source, layer)
                self._layers[source] = str(layer)
        UNITS.mkdir(parents=True, exist_ok=True)
        (UNITS / SLICE).write_text(slice_text(_spare_memory(free_memory(), self._stage.reserve_bytes)), encoding="utf-8")
        for service in self._services:
            unit = self._build_container_unit(service) if service.container else self._copy_unit(service)
            text = confine_unit(unit, _path_of(spaces[service.name])).format()
            (UNITS / f"{self._names[service.name]}.service").write_text(text, encoding="utf-8")
        units = (SLICE, *(copy.unit for copy in self._copies()))
        if "=yes" in _run("systemctl", "show", "--property=NeedDaemonReload", *units):
            _run("systemctl", "daemon-reload")

    def _build_container_unit(self, service: Service) -> UnitFile:
        assert service.container is not None
        written = self._write_below(SCRATCH / "files")
        second, container = container_copy(service, service.container, self._place, self._names[service.name], self._layers)
        mounts = tuple(replace(mount, source=written.get(mount.source, mount.source)) for mount in container.mounts)
        seeds = (replace(seed, archive=written.get(seed.archive, seed.archive)) for seed in second.seeds)
        second = replace(second, seeds=tuple(seeds))
        new = [Path(item.target) for item in self._items if isinstance(item, ImageItem) and item.service == service.name]
        image = new[-1] if new else Path(IMAGES, service.name)
        number = new[-1].name if new else image_number(service.name)
        health: tuple[str, ...] = ()
        with suppress(OSError):
            health = read_health_check(read_image_configuration(image))
        return build_unit(second, replace(container, mounts=mounts), number, health=health, log=f"{COPY_LOGS}/{second.unit}")

    def _copy_unit(self, service: Service) -> UnitFile:
        """From the files of the first copy's unit, without those that tie it to its lease and to an update."""
        lines = _run("systemctl", "show", "--property=FragmentPath,DropInPaths,User,Group,RuntimeDirectory", service.unit)
        shown = dict(line.split("=", 1) for line in lines.splitlines() if "=" in line)
        files = {path: path for path in (shown.get("FragmentPath", ""), *shown.get("DropInPaths", "").split()) if path}
        written = self._write_below(ROOT).items()
        files |= {path: new for path, new in written if path.startswith("/etc/systemd/") and f"/{service.unit}" in path}
        texts = [Path(file).read_text(encoding="utf-8") for path, file in files.items() if Path(path).name not in CONDITIONS]
        if not texts:
            raise BackupError(f"systemd knows no unit {service.unit}. Run picluster up")
        return unit_copy(texts, service, shown, str(ROOT), self._place)

    def _write_below(self, root: Path) -> dict[str, str]:
        """The files of the other version; returns where each is, by its path."""
        written = {}
        for item in self._items:
            if not isinstance(item, FileItem) or item.content is None:
                continue
            file = Path(f"{root}{item.path}")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.unlink(missing_ok=True)  # a link would lead out of the folder
            file.touch(0o600)
            file.write_bytes(item.content)
            file.chmod(item.mode)
            written[item.path] = str(file)
        return written


def _shares(service: Service) -> tuple[str, ...]:
    return service.container.shares if service.container else ()


def _answers(share: str) -> bool:
    with suppress(BackupError):
        return bool(run("stat", "--file-system", share, most_s=SHARE_S, kind=BackupError))
    return False


def _written_shares(service: Service) -> Iterator[str]:
    """Some programs do not start unless they can write to their library."""
    for mount in service.container.mounts if service.container else ():
        is_shared = not mount.read_only and any(is_within(mount.source, share) for share in _shares(service))
        if is_shared and _answers(mount.source) and not os.statvfs(mount.source).f_flag & os.ST_RDONLY:
            yield mount.source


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
        is_bridged = len(services) > 1 or any(service.container and service.container.like_docker for service in services)
        if is_bridged:
            _ip(node, "link add bridge0 up type bridge", f"address add {GATEWAY}/{PREFIX} dev bridge0")
            _ip(node, *(f"address add {address} dev lo" for address in addresses))
        for number, service in enumerate(services):
            container = service.container if is_bridged else None
            spaces[service.name] = spaces.get(container.network_of, node) if container else node
            if container and (fixed := container.network.address):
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


def image_number(service: str) -> str:
    """The ID of the image that the service's container has."""
    try:
        return Path(IMAGES, service).readlink().name
    except OSError as error:
        raise BackupError(f"{service} has no image on this node. Run picluster up") from error


def _spare_memory(free_bytes: int, reserve_bytes: int) -> int:
    return max(0, min(int(free_bytes * MEMORY_SHARE), free_bytes - reserve_bytes))


def lack_of_memory(services: Sequence[Service], reserve_bytes: int = 0) -> str:
    """Empty if there is enough for their copies."""
    needed_mb = sum(max(service.memory_mb, LEAST_MEMORY_MB) for service in services)
    free_mb = _spare_memory(free_memory(), reserve_bytes) // MEGABYTE
    return f"a second copy needs {needed_mb} MB of memory, and would get {free_mb}" if free_mb < needed_mb else ""
