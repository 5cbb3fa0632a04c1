"""Starts a container. Podman's monitor, conmon, then becomes the main process of its unit."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from picluster.core.portable.processes import replace_process, run, run_interactively
from picluster.core.unit_steps import RUNTIME, UnitStep
from picluster.runtime.places import CONMON_PID, CONTAINER_MARK, log_path
from picluster.runtime.rules.podman_arguments import build_arguments, insert_secrets
from picluster.runtime.rules.ports import list_udp_ports
from picluster.runtime.system.card import repair_layer_links
from picluster.runtime.system.checks import Supervisor, await_ready, watch_health
from picluster.runtime.system.hook import serve_hook
from picluster.runtime.system.layers.notices import forget_fault, note_skipped_layer
from picluster.runtime.system.layers.overlay import note_mount_fault
from picluster.runtime.system.layers.selection import follow_request
from picluster.runtime.system.layers.standalone import count_start
from picluster.runtime.system.logs import prepare_log
from picluster.runtime.system.migrations import take_podman_layer
from picluster.runtime.system.mounts.first_files import NewContainer
from picluster.runtime.system.mounts.pins import Pins
from picluster.runtime.system.network import node, packet_rules
from picluster.runtime.system.network.links import connect_or_log, has_links
from picluster.runtime.system.notes import read_text
from picluster.runtime.system.preparations import plant_seed, prepare_files
from picluster.runtime.system.private_values import pass_privately, reveal_settings
from picluster.runtime.system.programs import list_children, read_command_line, report_failure
from picluster.runtime.system.stop import find_exit_code, forget_run, note_ready, note_run, remove_container
from picluster.runtime.unit_settings import UnitSettings

NOT_CREATED = (125, 126, 127)
"""The exit codes that are Podman's own (man 1 podman-run)."""
TERMINATED = 128 + signal.SIGTERM


def start_container(name: str, settings: UnitSettings) -> int:
    """Return an exit code when the container is ready. That of a oneshot has ended by then, and this does not return."""
    settings = insert_secrets(reveal_settings(settings), os.environ)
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
    note_run(name)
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
    node.add_gateway_address(settings.ports)
    remove_earlier_run(name)
    Path(CONTAINER_MARK.format(name)).write_bytes(b"")
    forget_run(name)
    forget_fault(name)
    container = NewContainer(name, settings.image, settings.user, Pins(name))
    with clean_pins_around(container.pins) as signals:
        if settings.may_skip_layer and count_start(name, settings):
            has_layer = prepare_files(container, settings._replace(layer=None))
            note_skipped_layer(name)
        else:
            has_layer = prepare_files(container, settings)
            follow_request(name, has_layer=has_layer)
        if settings.uses_host_network:
            with report_failure("the packet rules cannot be loaded"):
                packet_rules.prepare_firewall()  # they know the container's sockets by its slice, which may be new
            connect_or_log(name, os.getpid())
        if settings.log == log_path(name):
            with report_failure("the log cannot be prepared"):
                prepare_log(name)
        code = 0 if signals else _run_with_hook(name, settings, has_layer=has_layer)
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


def _run_with_hook(name: str, settings: UnitSettings, *, has_layer: bool) -> int:
    with pass_privately(settings) as public, serve_hook(name, public, has_layer=has_layer) as hooked:
        return run_interactively(
            [hooked.podman, "run", f"--conmon-pidfile={CONMON_PID.format(name)}", *build_arguments(hooked)]
        )


def _complete_start(name: str, conmon: int, settings: UnitSettings, supervisor: Supervisor) -> int:
    if settings.ready:
        supervisor.report_main_process(conmon)
        supervisor.extend_time_limit(settings.start_s)
    node.allow_hairpins()
    node.forget_udp_flows(list(list_udp_ports(settings.ports)))
    # Otherwise it is connected already, or has no network to connect.
    if has_links() and not settings.has_name_server and not settings.networks:
        connect_or_log(name, next(list_children(conmon), 0))
    if settings.ready:
        if not await_ready(conmon, settings.start_s, settings.ready, supervisor):
            return 1
        note_ready(name)
    if settings.health_file:
        watch_health(conmon, settings.health_file, settings.health_every_s, settings.health_timeout_s, settings.health)
    if settings.cpu_percent:  # only now, since it would slow Podman down too
        with report_failure("the limit on processor time cannot be set"):
            unit = os.environ.get("PODMAN_SYSTEMD_UNIT", "")
            run("systemctl", "set-property", "--runtime", unit, f"CPUQuota={settings.cpu_percent}%")
    supervisor.report_ready(conmon)  # Podman's own message is lost if systemd has been busy
    return 0
