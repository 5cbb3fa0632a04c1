"""Runs second copies of services that belong together, in a network of their own, and judges them."""

from __future__ import annotations

import math
import posixpath
import sys
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.agent.commands.agent_access import RUN_DIR
from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import IMAGES, Mount, Port
from picluster.core.model.inventory import Inventory
from picluster.core.model.service_notes import parse_noted_exit_code
from picluster.core.model.services import Check, Service
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.core.system.programs import run
from picluster.core.unit_steps import RUNTIME
from picluster.errors import BackupError, CopyTooLargeError
from picluster.runtime.places import INSIDE
from picluster.services.containers.image import read_health_check
from picluster.services.containers.install import UnitFile, build_unit
from picluster.services.health.home_pages import WorkingPage
from picluster.services.links.peers import list_linked_hosts
from picluster.services.logs.program_log import COPY_LOGS
from picluster.services.rehearsals.copy_settings import copy_service, list_node_mounts, list_rehearsal_gaps
from picluster.services.rehearsals.copy_units import (
    BINDS,
    NAME,
    SLICE,
    adapt_check_to_copy,
    build_unit_copy,
    confine_unit,
    format_rehearsal_slice,
)
from picluster.services.rehearsals.results import ILLEGAL_INSTRUCTION, CopyResult
from picluster.services.rehearsals.system.copy_networks import NODE, create_copy_networks, namespace_path, set_sysctls
from picluster.services.rehearsals.system.installed_settings import prepare_values_file
from picluster.services.rehearsals.system.node_checks import is_share_alive
from picluster.services.rehearsals.system.node_ports import bind_port, list_listeners
from picluster.services.rehearsals.system.rehearsal_slot import (
    SCRATCH,
    UNITS,
    RehearsalSlot,
    has_hit_memory_limit,
    read_free_memory,
)
from picluster.services.rehearsals.system.stand_ins import StandIns, mount_overlay
from picluster.services.rules.crash_loops import MOST_CRASHES
from picluster.services.system.answer_marks import mark_answered
from picluster.services.system.health_checks import run_health_check
from picluster.services.system.stored_images import read_image_configuration
from picluster.services.updates.items import FileItem, ImageItem, Item
from picluster.services.updates.system.units import (
    StartProgress,
    create_trials,
    read_last_log_lines,
    read_unit_state,
    watch_trials,
)
from picluster.services.updates.trial import UNCHECKED_S, Trial

ROOT = SCRATCH / "root"
SCRATCH_BYTES = 256_000_000
LEAST_MEMORY_MB = 64
"""The memory that each copy is assumed to need at least."""
MEMORY_SHARE = 0.8
"""The share of the free memory that the copies may use."""
EXCLUDED_DROP_INS = {
    f"picluster{kind}.conf" for kind in ("", ".folders", ".update", "-orders", "-await", "-edit", "-restore")
}
"""These drop-ins tie a unit to its lease, its data and its updates, so its copy does not get them."""
VANISHED_S = 5
RESTARTS = 5
"""How often a container is restarted, as in a takeover: it may have ended because another was not ready. The pauses
double."""
KEPT_LINES = 60
"""The number of log lines that are read after a failure. The cause may stand before a long trace."""
_run = partial(run, most_s=120.0, kind=BackupError)


class SecondCopy:
    """Isolated copies of a group of services, which are given in the order of their start.

    Their volumes are at their paths below `place`. `items` are the files and images of another version to run in place of
    the installed one. Every method raises BackupError.
    """

    def __init__(
        self, stage: RehearsalSlot, inventory: Inventory, services: Sequence[Service], place: str, items: Sequence[Item] = ()
    ) -> None:
        self._stage = stage
        self._services = services
        self._place = place
        self._items = items
        self._inventory = inventory
        self._addresses = [str(floating.address) for floating in inventory.configuration.addresses]
        self._copy_names = {service.name: f"{NAME}-{number}" if number else NAME for number, service in enumerate(services)}
        self._stand_ins = StandIns(SCRATCH)
        self._gaps = [gap for service in services for gap in list_rehearsal_gaps(service)]
        self._namespaces: dict[str, NetworkNamespace] = {}
        self._started_s: dict[str, float] = {}
        self._restarts: dict[str, tuple[int, float]] = {}
        """The count of restarts and the time of the next, for each unit that the executor would restart."""

    def start_once(
        self,
        watch_s: float,
        say: Callable[[str], None],
        working_pages: Sequence[WorkingPage] = (),
        *,
        is_brief: bool = False,
    ) -> CopyResult:
        """Start the copies without any restart, watch them for up to `watch_s`, remove them, and return the result.

        This is for data and versions that are in doubt: a second start may skip the migration that has failed. `say`
        receives progress messages. For `is_brief`, see `Trial.shorten_watch`.
        """
        self._remove_leftovers()
        with self._install_temporarily():
            progress = StartProgress(say, self._list_volume_paths())
            trials = create_trials(
                self._list_copies(), progress, watch_s, restarts=False, ask=self._run_check, working_pages=working_pages
            )
            for trial in trials.values() if is_brief else ():
                trial.shorten_watch()
            return self._run_trials(trials, progress, lambda: None)

    def simulate_takeover(
        self, watch_s: float, silent: Collection[str], guard: Callable[[], None], taken: Sequence[Port] = ()
    ) -> CopyResult:
        """Start and restart the copies as the executor would in a takeover, watch them, remove them, and return the result.

        The ports of the `silent` services do not answer on the holder either. `guard` is called at each poll. Copies in the
        node's network find the ports in `taken` occupied. `watch_s` limits how long each copy is watched, but one whose
        readiness cannot be checked gets up to `UNCHECKED_S`.
        """
        with self._install_temporarily(), ExitStack() as placeholders:
            with self._namespaces[NODE].enter():
                for port in dict.fromkeys(replace(port, at="") for port in taken):
                    placeholders.enter_context(bind_port(port, is_shared=False))
            progress = StartProgress(lambda _text: None, self._list_volume_paths())
            trials = create_trials(
                self._list_copies(),
                progress,
                watch_s,
                restarts=False,
                ask=self._run_check,
                has_port=lambda part: part.name not in silent,
            )
            for unit, trial in trials.items():
                trial.crashes_allowed = count_allowed_restarts(trial.service, is_alone=len(trials) == 1)
                if trial.service.restart:
                    self._restarts[unit] = (0, math.inf)
                if not trial.can_be_asked:  # only time shows that it works
                    trial.watch_s = min(UNCHECKED_S, trial.service.watch_s)
            return self._run_trials(trials, progress, guard)

    def _remove_leftovers(self) -> None:
        """A snapshot has the pid files of the running containers. A real start would lose them at its first exit, but these
        copies get no second start."""
        for service in (service for service in self._services if service.layer):
            volume, files = service.locate_layer_files()
            layers = f"{self._place}{volume.path}{INSIDE}{posixpath.dirname(posixpath.dirname(files))}"
            print(_run(RUNTIME, "tidy-copy", service.name, layers), end="", file=sys.stderr, flush=True)  # for the journal

    def _run_check(self, service: Service, check: Check) -> str:
        """Run a health check against the service's copy, and return the problem, or an empty string if it passes.

        Its output is not quoted: the reason is published, and without a network a check may print what it otherwise never
        does.
        """
        name = self._copy_names[service.name]
        with self._namespaces[service.name].enter():
            problem = run_health_check(adapt_check_to_copy(check, service, name), quotes_output=False)
        if not problem:
            mark_answered(RUN_DIR, name)
        return problem

    def _list_copies(self) -> list[Service]:
        """Return the services, each with the unit of its copy in place of its own."""
        return [replace(service, unit=f"{self._copy_names[service.name]}.service") for service in self._services]

    def _list_volume_paths(self) -> list[str]:
        """Return the paths at which the copies have the data of their volumes."""
        return [f"{self._place}{volume.path}" for service in self._services for volume in service.volumes]

    def _run_trials(self, trials: Mapping[str, Trial], progress: StartProgress, guard: Callable[[], None]) -> CopyResult:
        """Start the copies in their order, watch them until all have passed or one has failed, and return the result.

        Raises CopyTooLargeError if they have failed for lack of memory. `trials` has each copy's trial by unit, and these
        are updated. `guard` is called at each poll, and may raise to end the run.
        """
        began_s = time.time()
        failed_units: list[str] = []

        def advance_copies() -> str:
            """Return why one is given up, or an empty string to go on."""
            guard()
            self._stage.raise_if_aborted()
            for unit, trial in trials.items():
                if reason := self._start_if_due(unit, trial):
                    failed_units.append(unit)
                    return reason
            return ""

        unit, reason = watch_trials(trials, progress, advance_copies)
        unit = failed_units[0] if failed_units else unit
        working = (trial for key, trial in trials.items() if key != unit and self._seems_to_work(key, trial))
        ending = CopyResult(
            reason,
            answered=tuple(trial.service.name for trial in working),
            gaps=(*self._gaps, *self._stand_ins.gaps),
            has_small_folders=self._stand_ins.has_writable_overlay,
        )
        if not reason:
            ready_s = max(trial.answers_s or 0.0 for trial in trials.values()) - min(self._started_s.values())
            return replace(ending, ready_s=ready_s, listeners=self._list_node_listeners())
        if has_hit_memory_limit():
            raise CopyTooLargeError("a second copy needs more memory than is free")
        lines = read_last_log_lines(unit, began_s, shown=KEPT_LINES)
        return replace(ending, part=trials[unit].service.name, lines=lines, code=parse_noted_exit_code(trials[unit].ending))

    def _seems_to_work(self, unit: str, trial: Trial) -> bool:
        """Return whether the copy has passed its trial, or has at least answered and never crashed.

        The failure of another copy may have cut its trial short. One that has crashed before might do so again.
        """
        has_crashed = trial.is_down or (unit in self._restarts and self._restarts[unit][0] > 0)
        return trial.has_passed or (trial.answers_s is not None and not has_crashed)

    def _list_node_listeners(self) -> tuple[Port, ...]:
        """Return the ports that the copies have opened, and that their originals would open directly on the node.

        A copy without a fixed address is in the node's network too, though its original has one of its own. Its ports are
        left out.
        """
        neighbours = [service for service in self._services if self._namespaces[service.name] is self._namespaces[NODE]]
        bridged = [service for service in neighbours if service.container and not service.container.uses_host_network]
        if len(bridged) == len(neighbours):
            return ()
        container_ports = {port.inside for service in bridged for port in service.ports}
        with self._namespaces[NODE].enter():
            return tuple(port for port in list_listeners() if port.number not in container_ports)

    def _start_if_due(self, unit: str, trial: Trial) -> str:
        """Start the copy's unit once its dependencies are ready, or restart it after a crash when its pause is over.

        Returns why the copy is given up, or an empty string. It is given up after an illegal instruction, after an end with
        the restart policy `no`, or if it has ended before it was seen running. The time of the first start is recorded, and
        restarts are counted: each doubles the next pause.
        """
        now_s = time.monotonic()
        has_restart_policy = unit in self._restarts
        if unit not in self._started_s:
            if all(need.is_active if has_restart_policy else need.ready_s <= now_s for need in trial.needs):
                self._started_s[unit] = now_s
                _run("systemctl", "start", "--no-block", unit)
        elif parse_noted_exit_code(trial.ending) == ILLEGAL_INSTRUCTION:
            return f'{trial.service.name} crashes with "Illegal instruction"'
        elif has_restart_policy and trial.is_down and trial.service.restart == "no":
            return f"{trial.service.name} exited, and its restart policy is `no`"
        elif has_restart_policy and trial.is_down and read_unit_state(unit).active in ("inactive", "failed"):
            count, due_s = self._restarts[unit]
            if now_s >= due_s:
                self._restarts[unit] = (count + 1, math.inf)
                _run("systemctl", "start", "--no-block", unit)
            else:
                self._restarts[unit] = (count, min(due_s, now_s + 2**count / 4))
        # systemd forgets a unit that has ended without an error, maybe before the first look.
        elif now_s > self._started_s[unit] + VANISHED_S and not (trial.has_begun or trial.is_down):
            return "" if read_unit_state(unit).invocation else f"{trial.service.name} exited on its own"
        return ""

    @contextmanager
    def _install_temporarily(self) -> Iterator[None]:
        """Create the networks, files and units of the copies for the block. Afterwards, kill the copies and remove all
        that."""
        with create_copy_networks(self._services, self._addresses) as self._namespaces, self._stage.allow_copies():
            self._install()
            yield

    def _install(self) -> None:
        """Mount the scratch space and the stand-ins, and write the systemd units of the copies, without starting them."""
        SCRATCH.mkdir(mode=0o755)
        _run("mount", "-t", "tmpfs", "-o", f"mode=755,size={SCRATCH_BYTES}", "tmpfs", str(SCRATCH))
        for folder in (SCRATCH / "files", Path(COPY_LOGS)):
            folder.mkdir(mode=0o700)
        if not all(service.container for service in self._services):
            mount_overlay("/", ROOT)
        new_files = self._write_version_files(SCRATCH / "files")
        self._prepare_stand_ins(new_files)
        UNITS.mkdir(parents=True, exist_ok=True)
        (UNITS / SLICE).write_text(
            format_rehearsal_slice(_compute_memory_limit(read_free_memory(), self._stage.reserve_bytes)), encoding="utf-8"
        )
        for service in self._services:
            self._gaps += set_sysctls(service, self._namespaces[service.name])
            unit = self._build_container_unit(service, new_files) if service.container else self._copy_unit(service)
            text = confine_unit(unit, namespace_path(self._namespaces[service.name])).format()
            (UNITS / f"{self._copy_names[service.name]}.service").write_text(text, encoding="utf-8")
        units = (SLICE, *(copy.unit for copy in self._list_copies()))
        if "=yes" in _run("systemctl", "show", "--property=NeedDaemonReload", *units):
            _run("systemctl", "daemon-reload")

    def _prepare_stand_ins(self, new_files: Mapping[str, str]) -> None:
        """Provide a harmless stand-in for each path of the node that the services mount. Raises BackupError if a share is
        gone.

        `new_files` maps the path of each file of the other version to its temporary place.
        """
        for share in {share for service in self._services if service.container for share in service.container.shares}:
            if not is_share_alive(share):
                raise BackupError(f"{share} is missing, or its server is not responding")
        mounts = [mount for service in self._services for mount in list_node_mounts(service)]
        writable = {mount.source for mount in mounts if not mount.read_only}
        for source in dict.fromkeys(mount.source for mount in mounts):
            if source in new_files:
                self._stand_ins.mounts[source] = Mount(new_files[source], source, read_only=True)
            else:
                self._stand_ins.add(source, is_written=source in writable)

    def _build_container_unit(self, service: Service, new_files: Mapping[str, str]) -> UnitFile:
        """Return the unit for the copy of a container, with the other version's image and files if there are any.

        `new_files` maps the path of each file of that version to its temporary place. It redirects environment files and
        seed archives.
        """
        copy = copy_service(service, self._copy_names[service.name], self._place, self._stand_ins.mounts)
        container = copy.container
        assert container is not None
        env_files = tuple(new_files.get(path, path) for path in container.environment_files)
        # The names of other apps lead nowhere, but a program such as nginx does not start without them.
        hosts = (*container.network.implied_hosts, *list_linked_hosts(self._inventory, service))
        container = replace(container, environment_files=env_files, network=replace(container.network, implied_hosts=hosts))
        seeds = (replace(seed, archive=new_files.get(seed.archive, seed.archive)) for seed in copy.seeds)
        copy = replace(copy, seeds=tuple(seeds))
        new_images = [
            Path(item.target) for item in self._items if isinstance(item, ImageItem) and item.service == service.name
        ]
        image = new_images[-1] if new_images else Path(IMAGES, service.name)
        image_id = new_images[-1].name if new_images else read_image_id(service.name)
        health: tuple[str, ...] = ()
        with suppress(OSError):
            health = read_health_check(read_image_configuration(image))
        values_file = prepare_values_file(service, new_files, SCRATCH / "files")
        return build_unit(copy, container, image_id, health=health, log=f"{COPY_LOGS}/{copy.unit}", values_file=values_file)

    def _copy_unit(self, service: Service) -> UnitFile:
        """Return the unit for the copy of a service without a container, and write the other version's files below `ROOT`.

        It is built from the files of the original's unit, without the drop-ins that tie that to its lease and to an update.
        A unit that binds paths of the node is noted as a gap. Raises BackupError if systemd does not know the unit.
        """
        lines = _run("systemctl", "show", "--property=FragmentPath,DropInPaths,User,Group,RuntimeDirectory", service.unit)
        properties = dict(line.split("=", 1) for line in lines.splitlines() if "=" in line)
        files = {
            path: path for path in (properties.get("FragmentPath", ""), *properties.get("DropInPaths", "").split()) if path
        }
        new_files = self._write_version_files(ROOT).items()
        files |= {
            path: new_path for path, new_path in new_files if path.startswith("/etc/systemd/") and f"/{service.unit}" in path
        }
        texts = [
            Path(file).read_text(encoding="utf-8")
            for path, file in files.items()
            if Path(path).name not in EXCLUDED_DROP_INS
        ]
        if not texts:
            raise BackupError(f"systemd has no unit {service.unit}. Run picluster up")
        if any(map(BINDS.search, texts)):
            self._gaps.append(f"{service.name} bind-mounts paths on the node")
        return build_unit_copy(texts, service, properties, str(ROOT), self._place)

    def _write_version_files(self, root: Path) -> dict[str, str]:
        """Write the files of the other version below `root`, and return the place of each by its real path."""
        new_files = {}
        for item in self._items:
            if not isinstance(item, FileItem) or item.content is None:
                continue
            file = Path(f"{root}{item.path}")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.unlink(missing_ok=True)  # a link would lead out of the folder
            file.touch(0o600)
            file.write_bytes(item.content)
            file.chmod(item.mode)
            new_files[item.path] = str(file)
        return new_files


def count_allowed_restarts(service: Service, *, is_alone: bool) -> int:
    """Return how often a takeover would start the container again before it counts as failed.

    The restart policy may lower it, and no policy or `no` gives 0.
    """
    policy, _, limit = service.restart.partition(":")
    max_restarts = MOST_CRASHES - 1 if is_alone else RESTARTS
    return 0 if policy in ("", "no") else min(max_restarts, int(limit or max_restarts))


def read_image_id(service: str) -> str:
    """Return the ID of the image that is installed for the service on this node. Raises BackupError if there is none."""
    try:
        return Path(IMAGES, service).readlink().name
    except OSError as error:
        raise BackupError(f"{service} has no image on this node. Run picluster up") from error


def _compute_memory_limit(free_bytes: int, reserve_bytes: int) -> int:
    """Return the bytes that the copies may use: a share of the free memory that leaves at least the reserve."""
    return max(0, min(int(free_bytes * MEMORY_SHARE), free_bytes - reserve_bytes))


def describe_memory_shortage(services: Sequence[Service], reserve_bytes: int = 0) -> str:
    """Return a sentence if this node has too little free memory for copies of these services; otherwise an empty string.

    `reserve_bytes` of the free memory have to stay free, and do not count for the copies.
    """
    needed_mb = sum(max(service.memory_mb, LEAST_MEMORY_MB) for service in services)
    free_mb = _compute_memory_limit(read_free_memory(), reserve_bytes) // MEGABYTE
    return f"a second copy needs {needed_mb} MB of memory, but would get only {free_mb}" if free_mb < needed_mb else ""
