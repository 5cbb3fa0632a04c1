"""Two nodes with their real executors and the agents' part for services, and containers that are played, in virtual time.
The address goes to the other node when its holder wants that and the other one is able (`picluster.failover.member`)."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.agent.hosting.services import LocalServices
from picluster.core.conditions.reasons import Code, encode_reasons, make_reason
from picluster.core.model.containers import service_of_unit
from picluster.core.model.messages import Services
from picluster.core.model.service_notes import end_note_name, port_note_name
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.failover import effects
from picluster.inventory import load
from picluster.inventory.app_parts import group_services_into_apps
from picluster.services.daemon.daemon import Executor
from picluster.services.daemon.world import ExecutorDependencies
from tests.apps.compose.folder import HOME
from tests.support.tables import cases

pytestmark = pytest.mark.slow

S, NEVER = 1_000_000_000, None
REFUSED = 126
"""Podman's exit code if a port is taken. The container never runs then."""
PART = '[services.{}]\nimage = "a:1"\naddress = "web"\napp = "shop"\nstart_s = 300\n{}\n'
WEB = '[addresses.web]\naddress = "192.168.1.60"\n'
PARTS = {"db": "", "server": 'ports = ["80"]\nafter = ["db"]\ncheck = { tcp = 80 }', "learning": "check = { tcp = 81 }"}


def inventory(**more):
    return load(HOME + WEB + "".join(PART.format(*pair) for pair in (PARTS | more).items()), "home.toml")


class Pi:
    """Also its systemd, and the sockets between its agent and its executor."""

    def __init__(self, home, name, exists=bool):
        self.home, self.name, self.digest, self.version = home, name, "first", 10**6
        self.began, self.states, self.notes, self.to_executor, self.to_agent = {}, {}, {}, [], []
        processes = SimpleNamespace(pids=lambda part: frozenset({7} if part in self.began else ()), kill=pytest.fail)
        permits = SimpleNamespace(read=dict, write=lambda *_: None, note_start=lambda *_: None)
        world = ExecutorDependencies(lambda: home.now_s * S, self, self, processes, permits, exists, 1_024, pytest.fail, str)
        notes = {
            "own_note": lambda note: self.notes.get(note, ""),
            "version": lambda _: (self.version, self.digest, None, False),
        }
        self.memory_kills_ns = {}
        world = replace(world, memory_kills_ns=self.memory_kills_ns, wall_s=lambda: float(home.now_s))
        details = {"Result": "exit-code", "ExecMainStatus": str(REFUSED)}
        self.executor = Executor(replace(world, detail=lambda _unit, name: details.get(name, ""), **notes))
        boot = SimpleNamespace(service_orders=tuple, maintenance=tuple, uptime_ns=int, remember_service_orders=id)
        self.services = LocalServices(self, boot, name, home.inventory, lambda: 10**6 + home.age_s)
        self.say, self.read, self.request_states, self.forget, self.fileno = self.to_agent.append, lambda: True, id, id, int

    def ask(self, request):
        return not self.to_executor.append(request)

    def ask_together(self, requests):
        self.to_executor += requests

    def requests(self):
        return [self.to_executor.pop(0) for _ in range(len(self.to_executor))]

    def answers(self):
        return [self.to_agent.pop(0) for _ in range(len(self.to_agent))]

    def runs(self, part):
        return part in self.began

    def state(self, unit):
        return "active" if service_of_unit(unit) in self.began else self.states.get(service_of_unit(unit), "inactive")

    def start(self, unit):
        if self.home.lives(service_of_unit(unit), self.name, self.home.now_s, 0) == REFUSED:
            self.states[service_of_unit(unit)] = "failed"
            return
        self.began[service_of_unit(unit)] = self.home.now_s
        self.home.starts.append(service_of_unit(unit))

    def stop(self, unit):
        self.began.pop(service_of_unit(unit), None)
        self.states[service_of_unit(unit)] = "inactive"

    def live(self):
        home, now_ns = self.home, self.home.now_s * S
        for part, began_s in list(self.began.items()):
            how = home.lives(part, self.name, home.now_s, home.now_s - began_s)
            if isinstance(how, int):
                del self.began[part]
                self.states[part], self.notes[end_note_name(part)] = "failed" if how else "inactive", f"{home.now_s} {how}"
            elif part != "db":
                self.services.record_check(now_ns, part, how or "", passed=not how)
        self.services.repeat_requests(now_ns)
        self.executor.turn()
        return self.services.poll_stopped_addresses(now_ns, [0])


class Home:
    def __init__(self, lives, age_s=0, **more):
        """`lives` gets the part, the Pi, the time and that of its run. It returns an exit code, or why its check fails."""
        self.lives, self.age_s, self.inventory = lives, age_s, inventory(**more)
        self.now_s, self.starts, self.events, self.holders, self.is_leaving = 10, [], [], ["pi1"], False
        self.pis = {name: Pi(self, name) for name in ("pi1", "pi2")}

    def after(self, time_s):
        for _ in range(time_s):
            self.now_s, now_ns = self.now_s + 1, (self.now_s + 1) * S
            holder, other = sorted(self.pis.values(), key=lambda pi: pi.name != self.holders[-1])
            holder.services.leases.hold_addresses([effects.Hold("web", now_ns + 9 * S)])
            has_left = holder.live()
            other.live()
            for one, two in ((holder, other), (other, holder)):
                two.services.receive_peer_summary(now_ns, one.services.reporter.build_summary(now_ns))
                self.events += [event.text for event in one.services.changes.take_new_events(now_ns)]
            if has_left:
                holder.services.leases.release_address("web")
                self.holders, self.is_leaving = [*self.holders, other.name], False
            elif (
                not self.is_leaving
                and holder.services.reporter.judge_addresses(now_ns).unable
                and not other.services.reporter.judge_addresses(now_ns).unable
            ):
                self.is_leaving = holder.services.leases.stop_services("web")
        return self

    def lose_holder(self, time_s):
        """pi2 takes over, and pi1 boots after this time."""
        self.holders.append("pi2")
        for _ in range(time_s):
            self.now_s += 1
            self.pis["pi2"].services.leases.hold_addresses([effects.Hold("web", (self.now_s + 9) * S)])
            self.pis["pi2"].live()
            self.pis["pi2"].services.reporter.build_reports(self.now_s * S)
        self.pis["pi1"] = Pi(self, "pi1")
        return self

    def told(self, node, part):
        [report] = (one for one in self.pis[node].services.reporter.build_reports(self.now_s * S) if one.service == part)
        return f"{report.state.value}: {report.note}".removesuffix(": ")


def fails(part, how, since_s=100, until_s=10**6, on=("pi1", "pi2"), after_s=1):
    return lambda name, pi, now_s, run_s: (
        how if name == part and pi in on and since_s <= now_s < until_s and run_s >= after_s else None
    )


STAYS = ", so it is not moved again"


@cases(
    "lives, holders, part, told",
    {
        "a side part crashes": (fails("learning", 1), 1, "learning", "failed: keeps crashing"),
        "a side part is unhealthy": (fails("learning", "refused"), 1, "learning", "unwell: refused"),
        "the server has never answered": (fails("server", 1, 0, after_s=0), 1, "server", "failed: keeps crashing"),
        "the server crashes on one Pi": (fails("server", 1, 400, on=["pi1"]), 2, "server", "running"),
        "the server is unhealthy on one Pi": (fails("server", "refused", 400, on=["pi1"]), 2, "server", "running"),
        "the database crashes on one Pi": (fails("db", 1, on=["pi1"]), 2, "db", "running"),
        "the server crashes on both": (fails("server", 1, 400), 2, "server", STAYS),
        "it is unhealthy a while after each start": (fails("server", "refused", after_s=400), 2, "server", STAYS),
    },
)
def test_only_what_a_move_can_fix_moves_it(lives, holders, part, told):
    home = Home(lives).after(1_500)
    assert len(home.holders) == holders
    assert home.told(home.holders[-1], part).endswith(told)
    assert all(not pi.services.reporter.judge_addresses(home.now_s * S).unable for pi in home.pis.values()), (
        "each could take over"
    )


@pytest.mark.parametrize("age_s", [0, 10**5])
def test_a_server_that_ends_while_its_database_starts_is_restarted_without_a_word(age_s):
    home = Home(fails("server", 1, 0, 60, after_s=0), age_s).after(45)
    assert home.told("pi1", "server") == "starting: it is restarted while db starts"
    assert (home.after(200).told("pi1", "server"), home.holders, home.starts.count("db")) == ("running", ["pi1"], 1)
    assert not [text for text in home.events if "fail" in text]


def test_after_a_power_cut_of_all_an_old_version_leaves_a_pi_on_which_it_never_starts():
    assert Home(fails("server", 1, 0, on=["pi1"], after_s=0), age_s=10**5).after(400).holders == ["pi1", "pi2"]


def test_a_new_app_leaves_a_pi_on_which_its_port_is_taken():
    home = Home(fails("server", REFUSED, 0, on=["pi1"], after_s=0))
    home.pis["pi1"].notes[port_note_name("server")] = encode_reasons(make_reason(Code.PORT_TAKEN, "80/tcp"))
    assert (home.after(400).holders, home.told("pi2", "server")) == (["pi1", "pi2"], "running")


def test_a_worker_that_ends_on_purpose_is_no_news():
    home = Home(fails("learning", 0, 0, after_s=20)).after(200)
    assert (home.starts.count("learning"), [text for text in home.events if "learning" in text]) == (
        10,
        ["learning runs on pi1"],
    )


@pytest.mark.parametrize(("policy", "starts", "told"), [("no", 1, "running: its work is done"), ("always", 10, "running")])
def test_a_job_lets_those_start_that_wait_for_it(policy, starts, told):
    home = Home(fails("db", 0, 0), db=f'restart = "{policy}"').after(100)
    assert (home.starts.count("db"), home.told("pi1", "server")) == (starts, "running")
    assert home.told("pi1", "db").startswith(told)


def test_a_failure_ends_with_the_version_on_every_pi():
    home = Home(fails("server", 1, 400, on=["pi1"])).after(500)
    assert home.told("pi1", "server") == "failed: keeps crashing"
    home.pis["pi1"].digest = "second"
    assert home.after(5).told("pi1", "server") == "stopped"


@cases(
    "more, main",
    {
        "those with ports, and what they wait for": ({}, ["db", "server"]),
        "if none has any, the first that none waits for": ({"server": 'after = ["db"]'}, ["db", "server"]),
        "but no job": ({"db": 'restart = "no"', "server": ""}, ["server"]),
        "all, if all are jobs": (dict.fromkeys(PARTS, 'restart = "no"'), ["db", "server", "learning"]),
        "one on the node's network": ({"server": 'network = "host"'}, ["server"]),
        "the owner adds one": ({"learning": "essential = true"}, ["db", "server", "learning"]),
        "the owner takes one out": ({"learning": 'ports = ["81"]\nessential = false'}, ["db", "server"]),
    },
)
def test_the_main_parts(more, main):
    assert [part.name for part in group_services_into_apps(inventory(**more).services)["shop"].main] == main


@pytest.mark.parametrize("off_s", [40, 700])
@pytest.mark.parametrize(("part", "how"), [*((part, REFUSED) for part in PARTS), ("db", 132), ("learning", 132)])
def test_after_a_takeover_that_failed_the_app_runs_again_as_soon_as_its_pi_is_back(part, how, off_s):
    home = Home(fails(part, how, on=["pi2"], after_s=0)).after(100).lose_holder(off_s).after(25)
    assert [home.told("pi1", name) for name in PARTS] == ["running"] * 3


@cases(
    "lives, more, holders",
    {
        "it had failed before": (fails("learning", 1, 50), {}, 2),
        "it has worked here first": (fails("learning", 1, 400, on=["pi2"]), {}, 2),
        "the owner can do without it": (fails("learning", 1, on=["pi2"]), {"learning": "essential = false"}, 2),
        "it fails back home too": (fails("learning", 1, 111), {}, 3),
    },
)
def test_a_side_part_moves_its_app_only_once_and_only_if_the_takeover_has_broken_it(lives, more, holders):
    assert len(Home(lives, **more).after(100).lose_holder(40).after(800).holders) == holders


@pytest.mark.parametrize("runs_elsewhere", [False, True])
def test_a_pi_on_which_it_has_failed_takes_it_back_if_no_other_has_its_data(runs_elsewhere):
    home = Home(fails("db", 1, on=["pi1"])).after(130)
    first = home.pis["pi1"]
    assert (home.holders, list(first.services.reporter.judge_addresses(home.now_s * S).unable)) == (
        ["pi1", "pi2"],
        ["web"],
    )
    lacking = ServiceReport("db", ServiceState.MISSING, reasons=(make_reason(Code.DATA_ELSEWHERE, "pi1"),))
    for _ in range(15):
        home.now_s += 1
        first.live()
        first.services.receive_peer_summary(home.now_s * S, Services((lacking,), ("web",)))
        if runs_elsewhere:
            first.services.receive_peer_summary(home.now_s * S, Services((ServiceReport("db", ServiceState.RUNNING),)))
    assert bool(first.services.reporter.judge_addresses(home.now_s * S).unable) is runs_elsewhere
