"""Keeps a lab of booted Pis running between two commands, and carries out the requests of `picluster lab`.

    python -m picluster.lab.booted.lab_daemon '{"size": 3, "fresh": false, "hardware": {"debian": 13, …}}'

It prints `ready` once it listens, and logs on standard error. Each request is a line with one JSON object, as on an agent's
control socket:

    {"do": "status"}                            → {"ok": true, "pis": […], "addresses": {…}, "answering": "pi2", …}
    {"do": "cut", "pi": "pi1"}                  → {"ok": true, "held": "pi1", "then": "pi2", "outage_ms": 134.2, …}
    {"do": "plug" | "freeze" | "thaw" | "reboot", "pi": "pi1"}     the same; freeze may have "agent": "yes"
    {"do": "cut-all" | "plug-all"}              the same
    {"do": "flash", "pi": "pi1"}                the same, in a lab of fresh cards; it may have "secrets": a directory
    {"do": "stall", "pi": "pi1", "seconds": "5"}                   → {"ok": true, "pi": "pi1", "stall_s": 5.0}, at once
    {"do": "switch-off" | "switch-on"}          → {"ok": true, "without_link": ["pi1", …]}; with "pi", only its port
    {"do": "where", "pi": "pi1"}                → {"ok": true, "group": "/sys/fs/cgroup/…"}; also for "controller"
    {"do": "wheels"}                            → {"ok": true, "directories": […]}: the libraries for the Pis' Python
    {"do": "down"}                              → {"ok": true}, and the lab ends

The client takes a sixth of a core at real-time priority, so it runs only during requests that show who answers.
Their answers name the `address` that it asked.

All programs that it starts run in a PID namespace below it, so they end with it, even if it is killed.
"""

from __future__ import annotations

import json
import secrets
import select
import shutil
import signal
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from picluster.agent.system.control import ControlSocket
from picluster.core.model.serialization import Plain
from picluster.core.requests import read_fields
from picluster.errors import LabError, PiclusterError
from picluster.lab.booted.control_groups import ControlGroup
from picluster.lab.booted.fresh_pis import FreshWorld, run_fresh_lab
from picluster.lab.booted.hardware import Hardware
from picluster.lab.booted.machines import CONTROLLER, MachineWorld, run_machines
from picluster.lab.booted.root_system import code_name
from picluster.lab.booted.software import wheel_directories
from picluster.lab.booted.stock_system import Card, read_card_from_secrets
from picluster.lab.cluster_files import Stack
from picluster.lab.demo.script import Director
from picluster.lab.processes import kill_programs, start_program

RUN_DIR = Path("/run/picluster-lab")
POLL_INTERVAL_S = 0.02
MIN_MEASUREMENT_S = 1.1
"""The shortest time for which the effects of a request are measured."""
RECOVERY_TIMEOUT_S = 8.0
CLIENT_WAKE_TIMEOUT_S = 0.3
"""The time that a resumed client is given to get its first answer."""
CLIENT_AWAKE_S = 2.0
"""The client keeps running for this long after a request."""


class LabDaemon:
    """The server that answers requests until one of them asks it to end."""

    def __init__(self, world: MachineWorld, callers: ControlSocket) -> None:
        self._world = world
        self._callers = callers
        self._director = Director(world)
        self._addresses = dict(world.stack.floating)
        """The floating addresses that an agent has reported last, or until then those that the lab proposes."""
        self._ending = False
        self._counts_until_s = 0.0
        self._controller_group = ControlGroup(f"{secrets.token_hex(4)}-{CONTROLLER}")
        """The group of one process in the controller's network namespace, by which other programs enter that namespace."""

    def run(self) -> int:
        """Boot the Pis, and serve requests until one ends the lab. Return the exit code.

        Meanwhile an idle process runs in the controller's network namespace, so that other programs can enter it.
        """
        with self._world.machine(CONTROLLER).enter():
            placeholder = start_program(
                self._controller_group.wrap_command("sleep", "infinity"), self._world.log(CONTROLLER)
            )
        try:
            return self._serve()
        finally:
            kill_programs([placeholder])
            self._controller_group.remove()

    def _serve(self) -> int:
        """Power on all Pis, print `ready`, and answer requests until one ends the lab. Return the exit code."""
        self._world.plug_all()
        print("ready", flush=True)
        while not (self._ending and not self._callers.filenos_to_write()):
            readable, _, _ = select.select(self._callers.filenos(), self._callers.filenos_to_write(), [], POLL_INTERVAL_S)
            for caller, line in self._callers.requests(readable):
                self._callers.queue_reply(caller, json.dumps(self._answer_request(line)).encode())
            self._callers.flush()
            self._world.client.read_records()
            self._world.handle_shutdowns()
            if self._world.is_counting and time.monotonic() > self._counts_until_s:
                self._world.set_client_running(going=False)
        return 0

    def _follow_cluster(self) -> None:
        """Let the client ask the cluster's address `web`, or else its first. The owner of fresh Pis may choose any."""
        self._addresses = self._world.read_floating_addresses() or self._addresses
        address = self._addresses.get("web") or next(iter(self._addresses.values()))
        if address != self._world.asked_address:
            self._world.set_client_running(going=False)  # so that `_find_holder` waits for the first answer
            self._world.redirect_client(address)

    def _find_holder(self) -> str:
        """Return the Pi that answers at the floating address, or an empty string. Resume the client for `CLIENT_AWAKE_S`."""
        self._counts_until_s = time.monotonic() + CLIENT_AWAKE_S
        if self._world.is_counting:
            return self._director.holder
        self._world.set_client_running(going=True)
        return self._director.wait_for_holder(CLIENT_WAKE_TIMEOUT_S)

    def _answer_request(self, line: bytes) -> dict[str, Plain]:
        """Carry out one line of JSON, and return the answer with `ok`, and with `error` if the request failed."""
        try:
            return {"ok": True, **self._dispatch_request(read_fields(line))}
        except (ValueError, PiclusterError) as error:
            return {"ok": False, "error": str(error)}

    def _dispatch_request(self, request: dict[str, str]) -> dict[str, Plain]:
        """Carry out the operation in the request's `do` field, and return the fields of the answer. Raises LabError."""
        world = self._world
        name = request.get("pi", "")
        match request.get("do"):
            case "status":
                return self._build_status()
            case "down":
                self._ending = True
                return {}
            case "plug":
                self._require_pi(name, powered=False)
                return self._run_and_measure(partial(world.plug, name), revives=True)
            case "cut-all" | "plug-all" as operation:
                revives = operation == "plug-all"
                return self._run_and_measure(world.plug_all if revives else world.cut_all, revives=revives)
            case "cut" | "freeze" | "thaw" | "reboot" as operation:
                self._require_pi(name, powered=True)
                freeze = partial(world.freeze, whole=request.get("agent") != "yes")
                operations: dict[str, Callable[[str], object]] = {
                    "cut": world.cut,
                    "freeze": freeze,
                    "thaw": world.thaw,
                    "reboot": world.reboot,
                }
                return self._run_and_measure(partial(operations[operation], name), revives=operation == "thaw")
            case "flash":
                self._require_pi(name)
                return self._run_and_measure(partial(self._flash_and_boot, name, request.get("secrets", "")))
            case "stall":
                self._require_pi(name, powered=True)
                seconds = float(request.get("seconds", "0"))
                world.stall(name, seconds)
                return {"pi": name, "stall_s": seconds}
            case "switch-off" | "switch-on" as operation:
                return self._switch_ports(world.switch_on if operation == "switch-on" else world.switch_off, name)
            case "wheels":
                return {"directories": list(map(str, wheel_directories(world.hardware.systems)))}
            case "where" if name == CONTROLLER:
                return {"group": str(self._controller_group.path)}
            case "where":
                self._require_pi(name, powered=True)
                return {"group": str(world.pi(name).group)}
            case unknown:
                raise LabError(f"unknown lab action {unknown!r}")

    def _switch_ports(self, turn: Callable[..., None], name: str) -> dict[str, Plain]:
        """Turn the named Pi's switch port off or on by calling `turn`, or all ports if `name` is empty.

        Return an answer that lists the Pis without a link.
        """
        if name:
            self._require_pi(name)
            turn(name)
        else:
            turn()
        return {"without_link": self._list_pis_without_link()}

    def _list_pis_without_link(self) -> list[Plain]:
        return [name for name in self._world.stack.names if name in self._world.disabled_ports]

    def _flash_and_boot(self, name: str, secrets_dir: str) -> None:
        """Put a new card into the Pi, boot it, and wait for SSH. The card gets its keys from `secrets_dir` unless that is
        empty."""
        if not isinstance(self._world, FreshWorld):
            raise LabError("these Pis have no cards to flash. Start a lab with fresh cards: picluster lab up --fresh")
        self._world.flash(name, read_card_from_secrets(Path(secrets_dir), name) if secrets_dir else Card())
        self._world.plug(name)
        self._world.wait_for_ssh(name)

    def _require_pi(self, name: str, *, powered: bool | None = None) -> None:
        """Raise LabError unless the lab has the named Pi and, if `powered` is given, its power is in that state."""
        names = self._world.stack.names
        if name not in names:
            raise LabError(f"there is no {name!r} in this lab. Available Pis: {', '.join(names)}")
        if powered is not None and (name in self._world.powered) is not powered:
            raise LabError(
                f"{name} has no power. Run: picluster lab plug {name}" if powered else f"{name} already has power"
            )

    def _run_and_measure(self, operation: Callable[[], object], *, revives: bool = False) -> dict[str, Plain]:
        """Run the operation, and return the holders before and after it, and the outage that the client measured.

        This waits until a Pi answers again or `RECOVERY_TIMEOUT_S` have passed. It does not wait if no Pi has power. Nor
        does it if no Pi had the address, unless the operation `revives` a Pi and there was a holder earlier.
        """
        self._follow_cluster()
        previous_holder = self._find_holder()
        client_log = self._world.client.ledger
        since_ns = time.monotonic_ns()
        double_ms = client_log.double_ms
        operation()
        if self._world.powered and (previous_holder or (revives and client_log.answered)):
            self._director.wait(lambda: False, MIN_MEASUREMENT_S)
            self._director.wait(lambda: bool(self._director.holder), RECOVERY_TIMEOUT_S)
        outage = client_log.measure_outage(since_ns, time.monotonic_ns())
        return {
            "address": self._world.asked_address,
            "held": previous_holder,
            "then": self._find_holder() if self._world.powered else "",
            "outage_ms": round(outage.outage_ms, 1),
            "lost": outage.lost,
            "double_ms": client_log.double_ms - double_ms,
        }

    def _build_status(self) -> dict[str, Plain]:
        """Return the answer to a status request: all Pis, the floating addresses, the holder, and any double answers."""
        self._follow_cluster()
        return {
            "pis": [self._build_pi_status(name) for name in self._world.stack.names],
            "addresses": dict(self._addresses),
            "address": self._world.asked_address,
            "answering": self._find_holder(),
            "without_link": self._list_pis_without_link(),
            "double_ms": self._world.client.ledger.double_ms,
        }

    def _build_pi_status(self, name: str) -> dict[str, Plain]:
        is_running = name in self._world.powered and name not in self._world.frozen
        state = self._world.state(name) if is_running else ""
        if name in self._world.frozen:
            power = "frozen"
        elif name in self._world.powered:
            power = "on"
        else:
            power = "off"
        addresses: list[Plain] = list(self._world.stack.pi(name).addresses)
        release = code_name(self._world.hardware.system_of(name))
        return {"name": name, "power": power, "state": state, "addresses": addresses, "release": release}


def main(arguments: Sequence[str]) -> int:
    """Run the lab that the JSON in the first argument describes until it is taken down, and return the exit code. SIGHUP is
    ignored. `RUN_DIR` has the lab's control socket, and is deleted at the end."""
    # The terminal that it was started from may be closed.
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    callers = ControlSocket(RUN_DIR)
    settings = json.loads(arguments[0])

    def run_daemon(world: MachineWorld) -> int:
        return LabDaemon(world, callers).run()

    try:
        return (run_fresh_lab if settings["fresh"] else run_machines)(
            Stack(settings["size"]), run_daemon, print_progress, hardware=Hardware(**settings["hardware"])
        )
    finally:
        callers.close()
        shutil.rmtree(RUN_DIR, ignore_errors=True)


def print_progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
