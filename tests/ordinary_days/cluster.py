"""The apps on three Pis, with backups and a phone, operated through picluster's command line only."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from picluster.lab.booted.fresh_pis import FreshWorld
from picluster.provision.nodes.requests import PICLUSTER
from tests.household.home import Home, Result, successor_in
from tests.household.images import Registry
from tests.household.phone import subscribed
from tests.machines.support.fresh import FreshStage
from tests.machines.support.image_server import Images, serving
from tests.ordinary_days import apps
from tests.ordinary_days.plan import DAEMONS, Event
from tests.ordinary_days.play import pause, run_on

NODES = ("pi1", "pi2")
STAND_STILL = """pid=$(systemctl show --value --property=MainPID "$0"); test "$pid" -gt 0
kill -STOP "$pid"; sleep "$1"; kill -CONT "$pid" || test ! -e "/proc/$pid" """
"""Its watchdog may have ended it meanwhile."""
SETTLING_S = 120.0
AGAIN_S = 3.0


class Cluster:
    def __init__(self, world: FreshWorld, command: Sequence[str], log: Callable[[str], None]) -> None:
        """`command` is the picluster under test; without one, this one."""
        self.world = world
        self.addresses = {app: f"10.77.0.{number}" for number, app in enumerate(apps.PORTS, 110)}
        self._home = Home(FreshStage(world), Registry(), command)
        self._home.log = log
        self._lasting: set[str] = set()
        """What was still wrong after the last event. It is reported again, but not waited for."""

    @contextmanager
    def installed(self, registry: Images) -> Iterator[None]:
        home = self._home
        home.begin()
        with home.inventory.open("a") as inventory:
            inventory.write('\n[backup]\nto = "pi3"\n')
        for app, address in self.addresses.items():
            apps.write_compose_file(home.stage.desk, app)
            home.add(f"./{app}", name=app, address=address, nodes=" ".join(NODES))
        with serving(registry, self.world.controller):
            home.must("up", "--yes")
            self._gather_apps()
            with subscribed(home) as phone:
                phone.log = home.log
                yield
                [told] = home.run(home.picluster("events", quiet=True))
                self.world.log("events").write_text(told.output + told.errors)

    def disturb_daemon(self, node: str, event: Event) -> list[str]:
        unit = DAEMONS[event.daemon]
        self._home.log(f"{event.kind} of {unit} on {node}")
        if event.kind == "restart":
            return run_on(self.world, node, "systemctl", "restart", unit)
        return run_on(self.world, node, "sh", "-ec", STAND_STILL, unit, str(event.seconds))

    def back_up(self) -> list[str]:
        return self._type("backup")

    def edit(self, app: str, edition: int) -> list[str]:
        apps.write_compose_file(self._home.stage.desk, app, edition)
        return self._type("up", "--yes")

    def has_logged(self, app: str, text: str) -> bool:
        [result] = self._home.run(self._home.picluster("services", "logs", app, quiet=True))
        return text in result.output

    def find_unprotected(self) -> list[str]:
        """Return the apps that no other Pi would take over now."""
        [services] = self._home.run(self._home.services())
        reports = {app: services.get(f"{app}-web", {}) for app in self.addresses}
        unprotected = [app for app, report in reports.items() if not successor_in(report)]
        for app in unprotected:
            self._home.log(f"{app} has no failover: {reports[app].get('if_it_died', 'no answer')}")
        return unprotected

    def has_copy(self, app: str, since_s: float) -> bool:
        """Whether its successor has all that was written until then."""
        asked_s = time.monotonic()
        for node in NODES:
            text = self.world.pi(node).run(*PICLUSTER, "volumes", "--json", check=False)
            ages_s = json.loads(text)[app].get("copies_s", {}) if text.startswith("{") else {}
            if any(asked_s - age_s > since_s for age_s in ages_s.values()):
                return True
        return False

    @contextmanager
    def without_successor(self, holder: str) -> Iterator[None]:
        [successor] = set(NODES) - {holder}
        self._home.log(f"{successor} is off")
        self.world.cut(successor)
        try:
            yield
        finally:
            self.world.plug(successor)

    def _gather_apps(self) -> None:
        """They share one Pi, as under Docker. So no app runs on a successor that is switched off."""
        [services] = self._home.run(self._home.services())
        for app in self.addresses:
            if services[f"{app}-web"]["runs_on"] != [NODES[0]]:
                self._home.must("move", app, "--to", NODES[0])

    def settle(self) -> list[str]:
        deadline_s = time.monotonic() + SETTLING_S
        while set(complaints := self._look()) - self._lasting and time.monotonic() < deadline_s:
            self._home.log(f"not well yet: {complaints[0]}")
            pause(self.world, AGAIN_S)
        self._lasting = set(complaints)
        return complaints

    def _look(self) -> list[str]:
        home = self._home
        asked = (home.picluster(verb, quiet=True) for verb in ("status", "doctor"))
        status, doctor, services = home.run(*asked, home.services())
        with self.world.log("checks").open("a") as checks:
            print(time.strftime("── %H:%M:%S", time.gmtime()), status.output, doctor.output, sep="\n", file=checks)
        alone = [f"{app} has no successor" for app in self.addresses if not successor_in(services.get(f"{app}-web", {}))]
        return [*faults_in("status", status), *faults_in("doctor", doctor), *alone]

    def _type(self, *words: str) -> list[str]:
        [result] = self._home.run(self._home.picluster(*words))
        return [f"picluster {words[0]} ended with {result.code}"] if result.code else []


def faults_in(verb: str, result: Result) -> list[str]:
    """Warnings, for which `status` and `doctor` end with 1, are none. No answer is one."""
    faults = [f"{verb}: {' '.join(line.split())}" for line in (result.output + result.errors).splitlines() if "✗" in line]
    if not faults and (result.code not in (0, 1) or not result.output):
        return [f"{verb} ended with {result.code}: {(result.errors or result.output).strip()[-300:]}"]
    return faults
