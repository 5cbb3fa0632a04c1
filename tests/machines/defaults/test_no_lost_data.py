"""An owner accepts every default and never edits the inventory. Whatever happens, each confirmed write is still served,
except those of the last `keep` before a power cut.

`PICLUSTER_SEED` chooses the order of the faults, and their apps and moments. `PICLUSTER_ROUNDS` names some faults.
"""

import os
import random
import sys
import time
import tomllib
from contextlib import ExitStack, suppress

from picluster.agent.system.control import fetch_local_status
from picluster.core.conditions.cluster import list_unsettled_conditions
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.reasons import Code
from picluster.errors import PiclusterError
from tests.machines.cards.house import draw_seed
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.defaults.clients import KEEP_S, MOUNTS, Client, build_registry, write_compose_file
from tests.machines.reports import read_services
from tests.machines.support.fresh import YES, fresh, new, put_cards_in
from tests.machines.support.image_server import serving
from tests.machines.support.terminal import typed

PATIENCE_S = 420.0
DEFAULT = (r"\]:? $", "")
LASTING = (Code.KEEPS_CRASHING, Code.ENDED, Code.REHEARSAL_FAILED)


class Home:
    def __init__(self, stage, chance):
        self.stage = stage
        self.chance = chance
        new(stage)
        put_cards_in(stage, *stage.names)
        for app in MOUNTS:
            write_compose_file(stage.desk, app)
            self.type("services", "add", f"./{app}", answers=[DEFAULT] * 5)
        self.type("up", answers=[(YES, "y")])
        apps = tomllib.loads((stage.desk / "home.toml").read_text())["apps"]
        self.clients = {app: Client(stage.world.controller, apps[app]["address"]) for app in MOUNTS}
        database = self.clients["db"].address
        stage.until(lambda: self.clients["blog"].call("set-up", database) is not None, "the blog is set up", PATIENCE_S)

    def type(self, *words, answers=(), code=0):
        said = self.stage.picluster(*words, answers=answers, code=code, most_s=2 * PATIENCE_S)
        print(said.screen, flush=True)
        return said

    def interrupt(self, *words, is_due):
        """Close the command's terminal once `is_due`, in half of the cases after a SIGKILL."""
        ending = self.chance.choice([TimeoutError, BrokenPipeError])  # `typed` kills the command after a TimeoutError
        print(f"picluster {' '.join(words)} is interrupted by {ending.__name__}", flush=True)

        def end_when_due():
            if is_due():
                raise ending

        with suppress(ending):
            said = typed(
                [sys.executable, "-m", "picluster.cli.main", *words],
                directory=self.stage.desk,
                environment=self.stage.environment,
                most_s=PATIENCE_S,
                within=self.stage.world.controller.enter(),
                meanwhile=end_when_due,
            )
            assert said.code == 0, said.screen

    def find_holder(self, app):
        return next(view["runs_on"][0] for view in read_services(self.stage).values() if view["app"] == app)

    def until(self, condition, what):
        def holds():
            assert not (faults := {app: client.faults for app, client in self.clients.items() if client.faults}), faults
            return condition()

        self.stage.until(holds, what, PATIENCE_S)

    def until_served(self, *apps):
        began_s = time.monotonic()
        self.until(lambda: all(self.clients[app].served_s > began_s for app in apps or MOUNTS), "the apps serve")

    def stop_database(self):
        began_s = time.monotonic()
        self.type("stop", "db")
        self.until(lambda: self.clients["blog"].failed_s > began_s, "the blog exits")

    def cut(self, *pis):
        views = read_services(self.stage).values()
        began_s = time.monotonic()
        for view in views:
            if set(view["runs_on"]) & set(pis):
                self.clients[view["app"]].cuts_s.append((began_s, float("inf")))
        for pi in pis:
            self.stage.world.cut(pi)
        for client in self.clients.values():
            client.cuts_s[:] = [(cut_s, min(ended_s, time.monotonic())) for cut_s, ended_s in client.cuts_s]

    def settle(self):
        """A Pi on which an app has crashed counts as failed for an hour. The next fault does not wait for that."""

        def is_settled():
            clusters = (fetch_local_status(self.stage.world.run_dir(pi)).cluster for pi in self.stage.names)
            with suppress(PiclusterError):
                return all(
                    found.kind is ConditionKind.NODE_NOT_READY and found.find_reason(*LASTING)
                    for cluster in clusters
                    for found in list_unsettled_conditions(cluster)
                )
            return False

        self.stage.until(is_settled, "the cluster settles", 150.0)


def crash_twice(home):
    app = home.chance.choice(list(MOUNTS))
    for _ in range(2):
        with home.clients[app].turn:
            home.clients[app].call("crash")
            time.sleep(1)
        home.until_served(app)


def stop_the_database(home):
    home.stop_database()
    time.sleep(home.chance.uniform(20, 40))
    home.type("start", "db")


def close_the_terminal_of_a_repair(home):
    """The blog keeps exiting without its database, so `services run` has to keep it from starting."""
    home.stop_database()

    def has_begun():
        look = "test -e /var/lib/picluster-volumes/blog/live/data/repair && echo yes"
        return any(home.stage.pi(pi).run("sh", "-c", look, check=False) for pi in home.stage.names)

    home.interrupt("services", "run", "blog", "sh", "-c", "touch /data/repair; sleep 999", is_due=has_begun)
    home.type("start", "db")


def interrupt_a_restore(home):
    """The client pauses from the backup on, so the same records are due whether or not the restore gets to its end."""
    app = home.chance.choice(["db", "blog"])
    client = home.clients[app]
    delay_s = home.chance.uniform(0, 2)

    def has_stopped():
        if client.call("ready") is not None:
            return False
        time.sleep(delay_s)
        return True

    with client.turn:
        home.type("backup", app)
        home.interrupt("restore", app, "--yes", is_due=has_stopped)

        def has_ended():
            if "restore-unfinished" in str(read_services(home.stage)):
                home.type("restore", app, "--yes")
            return client.call("ready") is not None

        home.until(has_ended, f"{app} runs again")


def mistype_a_port(home):
    write_compose_file(home.stage.desk, "notes", port=8100)
    assert home.type("up", answers=[(YES, "y")], code=None).code, "nothing listens at the new port"
    write_compose_file(home.stage.desk, "notes")
    home.until_served()
    home.type("up", answers=[(YES, "y")])


def pull_a_plug(home):
    home.type("services", "rehearse", "blog", code=None)  # it has no network there, and so no database
    home.settle()
    pi = home.find_holder(home.chance.choice(list(MOUNTS)))
    home.cut(pi)
    home.until_served()
    home.stage.world.plug(pi)


def black_out(home):
    home.cut(*home.stage.names)
    home.stage.world.boot_all()


FAULTS = (
    crash_twice,
    stop_the_database,
    close_the_terminal_of_a_repair,
    interrupt_a_restore,
    mistype_a_port,
    pull_a_plug,
    black_out,
)


@fresh(3, powered=False, prepared=True, most_s=1_800.0)
def test_an_owner_who_accepts_every_default_loses_no_write(stage):
    chance = random.Random(draw_seed())
    faults = [fault for fault in FAULTS if fault.__name__ in os.environ.get("PICLUSTER_ROUNDS", fault.__name__)]
    chance.shuffle(faults)
    with serving(build_registry(), stage.world.controller), logs_after_a_failure(stage), ExitStack() as clients:
        home = Home(stage, chance)
        for client in home.clients.values():
            clients.enter_context(client.writing())
        home.until_served()
        began_s = time.monotonic()
        for fault in faults:
            print(f"--- {fault.__name__}", flush=True)
            if fault in (pull_a_plug, black_out):  # some records have to be older than `keep`
                time.sleep(max(0.0, began_s + KEEP_S + 5 - time.monotonic()))
            fault(home)
            home.until_served()
            home.settle()
        home.type("status")
    assert all(records for client in home.clients.values() for records in client.confirmed.values())
