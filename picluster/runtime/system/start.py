"""Starts a container. Podman's monitor, conmon, then becomes the main process of its unit."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from picluster.core.portable.processes import replace_process, run, run_interactively
from picluster.core.unit_steps import RUNTIME, SECRET_WORD, UnitStep
from picluster.runtime.places import ANSWER_MARK, CONMON_PID, CONTAINER_MARK, log_path
from picluster.runtime.rules.ports import list_udp_ports
from picluster.runtime.system.card import repair_layer_links
from picluster.runtime.system.checks import await_ready, watch_health
from picluster.runtime.system.hook_server import serve_hook
from picluster.runtime.system.layers.faults import note_mount_fault
from picluster.runtime.system.layers.from_podman import take_podman_layer
from picluster.runtime.system.layers.notices import forget_fault
from picluster.runtime.system.layers.selection import follow_request
from picluster.runtime.system.logs import prepare_log
from picluster.runtime.system.mounts.first_files import NewContainer
from picluster.runtime.system.mounts.pins import Pins
from picluster.runtime.system.network import node, packet_rules
from picluster.runtime.system.network.links import connect_or_log, has_links
from picluster.runtime.system.notes import read_text, remove_file
from picluster.runtime.system.preparations import plant_seed, prepare_files
from picluster.runtime.system.private_values import pass_privately, reveal_settings
from picluster.runtime.system.programs import list_children, read_command_line, report_failure
from picluster.runtime.system.stop import find_exit_code, remove_container
from picluster.runtime.system.supervisor import Supervisor
from picluster.runtime.unit_settings import UnitSettings

NOT_CREATED = (125, 126, 127)
"""The exit codes that are Podman's own (man 1 podman-run)."""
TERMINATED = 128 + signal.SIGTERM


def start_container(name: str, settings: UnitSettings) -> int:
    """Return an exit code when the container is ready. That of a oneshot has ended by then, and this does not return."""
    settings = reveal_settings(settings)
    podman, ready, health = map(insert_secrets, (settings.podman, settings.ready, settings.health))
    settings = settings._replace(podman=podman, ready=ready, health=health)
    supervisor = Supervisor()
    if code := prepare_node(name, settings):
        return code
    if settings.shares or settings.awaited_ports or settings.seeds:
        supervisor.extend_time_limit(settings.start_s)
    has_more_to_do = bool(settings.ready or settings.health_file or settings.cpu_percent)
    if has_more_to_do:
        supervisor.hide_from_programs()  # or Podman would report the end of the start
    if code := _run_podman(name, settings):
        return code
    if settings.is_oneshot:
        # With a process, the unit is stopped or killed with its address like any other, and runs again at the next start.
        supervisor.report_ready()
        replace_process(["sleep", "infinity"])
    conmon = read_text(CONMON_PID.format(name)).strip()
    if any(name in word for word in read_command_line(conmon or 0)):
        return _complete_start(name, int(conmon), settings, supervisor)
    if has_more_to_do and not settings.ready:
        supervisor.report_ready()
    return (find_exit_code(name) or int(bool(settings.ready))) if has_more_to_do else 0  # it has ended at once


def insert_secrets(words: Sequence[str]) -> list[str]:
    return [os.environ.get(word[2:-1], "") if SECRET_WORD.fullmatch(word) else word for word in words]


def prepare_node(name: str, settings: UnitSettings) -> int:
    # The executor recognises a start that waits for a share by the command line of this child.
    if settings.shares and (code := run_interactively([RUNTIME, "step", UnitStep.CHECK_SHARES, *settings.shares])):
        return code
    if settings.needs_firewall:
        with report_failure("the packet rules cannot be loaded"):
            packet_rules.prepare_firewall()
    for port in settings.awaited_ports:
        node.await_port(port)
    if settings.private_ports:
        packet_rules.reserve_ports(name, settings.proxy_address, *settings.private_ports)
    return int(any(plant_seed(name, *seed) for seed in settings.seeds))


def _run_podman(name: str, settings: UnitSettings) -> int:
    podman, _, *words = settings.podman
    node.add_gateway_address(words)
    remove_earlier_run(name)
    Path(CONTAINER_MARK.format(name)).write_bytes(b"")
    remove_file(ANSWER_MARK.format(name))
    forget_fault(name)
    container = NewContainer(name, settings.image, settings.user, Pins(name))
    with clean_pins_around(container.pins) as signals:
        has_layer = prepare_files(container, settings.preparations, words)
        follow_request(name, has_layer=has_layer)
        if "--network=host" in words:
            with report_failure("the packet rules cannot be loaded"):
                packet_rules.prepare_firewall()  # they know the container's sockets by its slice, which may be new
            connect_or_log(name, os.getpid())
        if f"--log-opt=path={log_path(name)}" in words:
            with report_failure("the log cannot be prepared"):
                prepare_log(name)
        command = [podman, "run", f"--conmon-pidfile={CONMON_PID.format(name)}"]
        with pass_privately(words, settings.image) as public_words:
            code = 0 if signals else _run_with_hook(name, command, public_words, has_layer=has_layer)
        if code in NOT_CREATED and has_layer:
            with report_failure("its layer cannot be examined"):
                note_mount_fault(name)
    return TERMINATED if signals else code if code >= 0 else 128 - code


def remove_earlier_run(name: str) -> None:
    repair_layer_links()
    take_podman_layer(name)
    # A unit that was killed has left its container, which Podman still takes for running. The first attempt to remove it,
    # also by --replace, fails and corrects that.
    if os.path.exists(CONTAINER_MARK.format(name)):
        with report_failure("the earlier container cannot be removed"):
            try:
                remove_container(name, 0)
            except OSError:
                remove_container(name, 0)
    with report_failure("the packet rules of the earlier container cannot be removed"):
        packet_rules.release_earlier_rules(name)


@contextmanager
def clean_pins_around(pins: Pins) -> Iterator[list[int]]:
    """Yield the list of signals that have asked for a stop. systemd sends them to Podman too, which gets time to react."""
    signals: list[int] = []
    pins.remove_all()
    signal.signal(signal.SIGTERM, lambda number, _frame: signals.append(number))
    try:
        yield signals
    except OSError:
        if not signals:
            raise
    finally:
        pins.remove_all()
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


def _run_with_hook(name: str, command: Sequence[str], words: Sequence[str], *, has_layer: bool) -> int:
    with serve_hook(name, words, has_layer=has_layer) as hooked_words:
        return run_interactively([*command, *hooked_words])


def _complete_start(name: str, conmon: int, settings: UnitSettings, supervisor: Supervisor) -> int:
    if settings.ready:
        supervisor.report_main_process(conmon)
        supervisor.extend_time_limit(settings.start_s)
    node.allow_hairpins()
    node.forget_udp_flows(list(list_udp_ports(settings.podman)))
    # Otherwise it is connected already, or has no network to connect.
    if has_links() and not any(word.startswith(("--hooks-dir=", "--network=")) for word in settings.podman):
        connect_or_log(name, next(list_children(conmon), 0))
    if settings.ready and not await_ready(conmon, settings.start_s, settings.ready, supervisor):
        return 1
    if settings.health_file:
        watch_health(conmon, settings.health_file, settings.health_every_s, settings.health_timeout_s, settings.health)
    if settings.cpu_percent:  # only now, since it would slow Podman down too
        with report_failure("the limit on processor time cannot be set"):
            unit = os.environ.get("PODMAN_SYSTEMD_UNIT", "")
            run("systemctl", "set-property", "--runtime", unit, f"CPUQuota={settings.cpu_percent}%")
    supervisor.report_ready(conmon)  # Podman's own message is lost if systemd has been busy
    return 0
