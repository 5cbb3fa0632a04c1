"""From what nodes are to what they should be: with the real node program, on nodes that are directories."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from picluster.agent.clients.cluster import Cluster
from picluster.agent.install.agent import INVENTORY
from picluster.controller.edits.verdict import EditVerdict
from picluster.controller.plan.applying import split_off_rolling_changes
from picluster.controller.plan.report import Report, State
from picluster.controller.plan.report_text import format_report, suggest_next_commands
from picluster.controller.plan.survey import find_duplicate_nodes
from picluster.controller.plan.up import ClusterProvisioner
from picluster.controller.plan.verification import COMPANION_S, Verification
from picluster.core.model.inventory import FloatingAddress, Node
from picluster.core.model.vitals import CompanionStatus, PartFailure
from picluster.errors import AccessError, ProvisionError
from picluster.lights.boards import Wiring
from picluster.power.reboots import BOOT_ID
from picluster.provision.compare import build_facts_query, compare_resources
from picluster.provision.facts import AgentFact, Facts, FactsQuery
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.progress import ProgressKind
from picluster.provision.nodes.shell import Answer, Shell
from picluster.provision.plan import Change, NodePlan
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.system import Run, WriteStamp
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.resources import Resource, TextFile
from picluster.provision.steps import Blob
from tests.controller.shells import ChildShell, Heard, Program, Status, inventory_of
from tests.provision.remote.stage import Pretended, everything

pytestmark = pytest.mark.slow

NAMES = ("pi1", "pi2", "pi3")


def motd(text: str = "hello\n", part: str = "system") -> TextFile:
    return TextFile(part, "/etc/motd", text.encode())


@dataclass(frozen=True)
class Fickle:
    """Is never as it should be."""

    question: FactsQuery = FactsQuery()

    def plan_changes(self, facts: Facts) -> Iterator[Change]:  # noqa: ARG002 (a resource's)
        yield Change("system", "weather", "is bad", (Run("true"),))


@dataclass(frozen=True)
class AfterBoot:
    """Takes effect with the next boot only."""

    question: FactsQuery = FactsQuery(stamps=("boot",), files=("/proc/sys/kernel/random/boot_id",))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        booted_with = facts.stamps.get("boot")
        if booted_with is None:
            yield Change("system", "memory", "is not counted", (WriteStamp("boot", facts.boot_id),), reboot=True)
        elif booted_with == facts.boot_id:
            yield Change("system", "memory", "waits for a reboot", (), reboot=True)


@dataclass(frozen=True)
class Restarted:
    """An agent that lives by the message of the day."""

    question: FactsQuery = FactsQuery(units=("picluster.service",), stamps=("agent",))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        if facts.stamps.get("agent") != "new":
            restart = ChangeUnit("picluster.service", state="restarted")
            yield Change("agent", "picluster", "runs with what was there before", (restart, WriteStamp("agent", "new")))


@dataclass(frozen=True)
class Older:
    """Software that is older than what the node has."""

    question: FactsQuery = FactsQuery()

    def plan_changes(self, facts: Facts) -> Iterator[Change]:  # noqa: ARG002 (a resource's)
        yield Change("agent", "software", "0.2.0 → 0.1.0: OLDER", (Write("/opt/old", b""),), downgrade=True)


@dataclass
class Small:
    """A blueprint of a few resources."""

    resources: Sequence[Resource]
    agents: Mapping[str, AgentFact] = field(default_factory=dict)
    prepare: Callable[[Mapping[str, Facts]], None] = lambda _facts: None

    def gather(self, node: Node, ask: Callable[[FactsQuery], Facts]) -> Facts:
        facts = ask(build_facts_query(self.resources))
        return Facts(**{**{name: getattr(facts, name) for name in facts.__slots__}, "agent": self.agents.get(node.name)})

    def plan(self, node: Node, facts: Facts) -> NodePlan:
        return compare_resources(node.name, self.resources, facts)


def made(directory: Path) -> Path:
    directory.mkdir()
    return directory


class Cut(ChildShell):
    """Hangs up at the start of the talk of that number; 0: never."""

    def __init__(self, node: Pretended, program: Program, at: int) -> None:
        super().__init__(node, program)
        self._left = at

    def talk(self, request: Mapping[str, object], blobs: Sequence[Blob] = ()) -> Iterator[Answer]:
        self._left -= 1
        if self._left == 0:
            raise AccessError("the connection was cut")
        yield from super().talk(request, blobs)


class Stage:
    """Three nodes, each a directory."""

    def __init__(self, directory: Path) -> None:
        self.inventory = inventory_of(*NAMES)
        self.nodes = {name: Pretended(made(directory / name)) for name in NAMES}
        self.status = Status(self.inventory, "pi1")
        self.unreachable: set[str] = set()
        self.cut_at: dict[str, int] = {}
        """At which talk with it the connection is cut."""
        self.heard = Heard()
        self.answers = True
        self.opened: list[str] = []
        self.rebooted: list[str] = []
        for name, node in self.nodes.items():
            node.put("/proc/sys/kernel/random/boot_id", f"{name} 1\n")

    def open(self, node: Node) -> Shell:
        self.opened.append(node.name)
        if node.name in self.unreachable:
            raise AccessError("no answer on port 22")
        return Cut(self.nodes[node.name], lambda line, _root: self.program(node.name, line), self.cut_at.get(node.name, 0))

    def program(self, name: str, line: str) -> tuple[int, Sequence[str]]:
        boot = self.nodes[name].at("/proc/sys/kernel/random/boot_id")
        if line == BOOT_ID:
            return 0, [boot.read_text()]
        if "systemctl reboot" in line:
            self.rebooted.append(name)
            boot.write_text(f"{name} again\n")
            return 0, ()
        return self.status.of(name)

    def reach(self, floating: FloatingAddress, port: int, _most_s: float) -> bool:
        assert (floating.name, port) in {("web", 7654), ("web", 22)}
        return self.answers and port == 22

    def up(self, pool: NodePool, *resources: Resource, blueprint: Small | None = None) -> ClusterProvisioner:
        return ClusterProvisioner(
            self.inventory, pool, blueprint or Small(resources), "me@here", self.reach, lambda _seconds: None
        )

    def run(self, *resources: Resource, blueprint: Small | None = None, with_reboots: bool = False) -> Report:
        with NodePool(self.open, self.heard.prompts()) as pool:
            up = self.up(pool, *resources, blueprint=blueprint)
            return up.apply(up.survey(self.inventory.nodes), with_reboots=with_reboots)


@pytest.fixture
def stage(tmp_path: Path) -> Stage:
    return Stage(tmp_path)


def states(report: Report) -> list[State]:
    return [one.state for one in report.nodes]


def test_a_survey_changes_nothing(stage: Stage) -> None:
    before = {name: everything(node.root) for name, node in stage.nodes.items()}
    with NodePool(stage.open, stage.heard.prompts()) as pool:
        survey = stage.up(pool, motd()).survey(stage.inventory.nodes)
    assert [[change.what for change in node.changes] for node in survey.plan.nodes] == [["/etc/motd"]] * 3
    assert {name: everything(node.root) for name, node in stage.nodes.items()} == before


def test_what_is_done_is_there_and_the_second_run_has_nothing_to_do(stage: Stage) -> None:
    first = stage.run(motd())
    assert (states(first), first.exit_code) == ([State.CHANGED] * 3, 0)
    assert first.standing is not None
    assert first.standing.holders == {"web": "pi1"}
    assert all(node.at("/etc/motd").read_text() == "hello\n" for node in stage.nodes.values())
    second = stage.run(motd())
    assert (states(second), second.exit_code, second.changed) == ([State.NOTHING] * 3, 0, False)


def test_newer_software_is_not_replaced_by_older_unless_allowed(stage: Stage) -> None:
    refused = stage.run(motd(), Older())
    assert states(refused) == [State.FAILED] * 3
    assert refused.nodes[0].text.startswith("this would install older software: 0.2.0 → 0.1.0: OLDER")
    assert not any(node.at("/etc/motd").exists() or node.at("/opt/old").exists() for node in stage.nodes.values())
    with NodePool(stage.open, stage.heard.prompts()) as pool:
        others = stage.up(pool, motd(), Older()).survey(stage.inventory.nodes, ("system",))
        allowed = ClusterProvisioner(stage.inventory, pool, Small([Older()]), "me@here", stage.reach, allow_downgrade=True)
        survey = allowed.survey(stage.inventory.nodes)
    assert [node.problem for node in others.plan.nodes] == [""] * 3, "what leaves the software alone is allowed"
    assert [len(node.steps) for node in survey.plan.nodes] == [1] * 3


def test_nothing_to_do_takes_one_question_to_each_node(stage: Stage) -> None:
    stage.run(motd())
    stage.opened.clear()
    stage.run(motd())
    assert sorted(stage.opened) == list(NAMES)


def test_a_node_that_is_not_reached_is_a_result_beside_the_others(stage: Stage) -> None:
    stage.unreachable.add("pi2")
    stage.status.running.discard("pi2")
    report = stage.run(motd())
    assert states(report) == [State.CHANGED, State.FAILED, State.CHANGED]
    assert report.nodes[1].text == "no answer on port 22"
    assert report.exit_code == 1


@pytest.mark.parametrize("done_before", [False, True], ids=["fresh", "done before"])
def test_a_node_that_is_not_reached_is_called_once_in_a_run(stage: Stage, done_before: bool) -> None:
    """One that takes the call and says nothing costs a quarter of a minute each time."""
    if done_before:
        stage.run(motd())
        stage.opened.clear()
    stage.unreachable.add("pi2")
    stage.status.running.discard("pi2")
    report = stage.run(motd())
    assert stage.opened.count("pi2") == 1
    assert [one.node for one in report.failed] == ["pi2"]
    assert report.troubles == ("pi2 reaches 0 of the 2 voters needed",), "that it is away is told, and why only once"


@pytest.mark.parametrize(
    ("fresh", "trouble"),
    [
        (("pi3",), "pi3 is not set up yet"),
        (("pi2", "pi3"), "pi2 and pi3 are not set up yet, so the cluster has no majority and cannot start"),
    ],
)
def test_a_limited_first_run_says_that_the_others_are_not_set_up(stage: Stage, fresh: tuple[str, ...], trouble: str) -> None:
    stage.status.fresh.update(fresh)
    stage.status.running.difference_update(fresh)
    with NodePool(stage.open, stage.heard.prompts()) as pool:
        up = stage.up(pool, motd())
        report = up.apply(up.survey([node for node in stage.inventory.nodes if node.name not in fresh]))
    assert (report.troubles, report.exit_code) == ((trouble,), 1)
    [advice] = suggest_next_commands(report, None, ["pi1"])
    assert advice.endswith(": picluster up")


def test_agents_are_restarted_without_calling_who_is_away(stage: Stage) -> None:
    stage.unreachable.add("pi2")
    stage.status.running.discard("pi2")
    running = {name: AgentFact("0.1.0", name, "home", 1, "") for name in NAMES}
    report = stage.run(blueprint=Small([Restarted()], agents=running))
    assert stage.opened.count("pi2") == 1
    assert "bring back pi2 first" in report.nodes[0].text, "a majority needs the others"


def test_a_node_that_goes_away_while_it_is_worked_on_may_be_back_for_the_last_look(stage: Stage) -> None:
    stage.cut_at["pi2"] = 2
    report = stage.run(motd())
    assert (report.nodes[1].text, report.troubles) == ("the connection was cut", ())
    assert stage.opened.count("pi2") == 2


def test_a_node_that_is_away_at_the_second_look_is_not_called_at_the_third(stage: Stage) -> None:
    stage.cut_at["pi2"] = 3
    report = stage.run(Fickle())
    assert report.nodes[1].text == "the final check failed: the connection was cut"
    assert report.nodes[0].text.startswith("changed, but not in effect")
    assert stage.opened.count("pi2") == 1


def test_where_no_node_is_reached_the_exit_code_is_2(stage: Stage) -> None:
    stage.unreachable.update(NAMES)
    assert stage.run(motd()).exit_code == 2


def test_a_node_where_a_step_fails_keeps_nobody_else(stage: Stage) -> None:
    stage.nodes["pi3"].at("/etc/motd").mkdir()
    report = stage.run(motd())
    assert states(report) == [State.CHANGED, State.CHANGED, State.FAILED]
    assert "/etc/motd" in report.nodes[2].text
    assert report.exit_code == 1


def test_what_does_not_stick_is_said(stage: Stage) -> None:
    report = stage.run(Fickle())
    assert states(report) == [State.FAILED] * 3
    assert report.nodes[0].text == "changed, but not in effect: weather (is bad)"


def test_software_that_cannot_be_had_is_the_problem_of_all(stage: Stage) -> None:
    def refuse(_facts: Mapping[str, Facts]) -> None:
        raise ProvisionError("no wheel fits")

    report = stage.run(blueprint=Small([motd()], prepare=refuse))
    assert {one.text for one in report.nodes} == {"no wheel fits"}
    assert report.exit_code == 2


def test_updates_begin_from_the_inventory_that_ran_before_data_was_moved(stage: Stage) -> None:
    planned_from = []

    def move_data() -> bool:
        for node in stage.nodes.values():
            node.at(INVENTORY).write_text("new")
        return True

    stage.run(TextFile("agent", INVENTORY, b"old"))
    guard = SimpleNamespace(review=lambda plan, *_: plan, begin=move_data, end=lambda _ready: (), notes=None)
    guard.verdict = EditVerdict()
    blueprint = Small([TextFile("agent", INVENTORY, b"new")], prepare=planned_from.append)
    with NodePool(stage.open, stage.heard.prompts()) as pool:
        up = ClusterProvisioner(stage.inventory, pool, blueprint, "me@here", stage.reach, lambda _seconds: None, edits=guard)
        assert up.apply(up.survey(stage.inventory.nodes)).exit_code == 0
    assert [facts["pi1"].files[INVENTORY].content for facts in planned_from] == [b"old", b"old", b"new"]


def test_only_some_parts_are_done_and_looked_at(stage: Stage) -> None:
    with NodePool(stage.open, stage.heard.prompts()) as pool:
        up = stage.up(pool, motd(part="ssh"), Fickle())
        report = up.apply(up.survey(stage.inventory.nodes, ("ssh",)))
    assert states(report) == [State.CHANGED] * 3


# ── the stack ───────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_stack_that_is_not_well_is_told_though_all_was_done(stage: Stage) -> None:
    stage.status.holder = None
    with NodePool(stage.open, stage.heard.prompts()) as pool:
        up = ClusterProvisioner(
            stage.inventory, pool, Small([motd()]), "me@here", stage.reach, lambda _seconds: None, patience_s=0.0
        )
        report = up.apply(up.survey(stage.inventory.nodes))
    assert report.troubles == ("web has no holder",)
    assert report.exit_code == 1


def test_an_address_that_is_held_and_does_not_answer_is_told(stage: Stage) -> None:
    stage.answers = False
    report = stage.run(motd())
    assert report.troubles == ("web (192.0.2.50) is not reachable from this machine, though pi1 holds it",)
    assert report.exit_code == 1


def test_agents_that_run_are_restarted_one_after_the_other_the_holder_last(stage: Stage) -> None:
    for node in stage.nodes.values():
        node.unit("picluster.service", enabled="enabled", active="active")
    running = {name: AgentFact("0.1.0", name, "home", 1, "") for name in NAMES}
    report = stage.run(blueprint=Small([motd(), Restarted()], agents=running))
    assert (states(report), report.exit_code) == ([State.CHANGED] * 3, 0)
    steps_told = [(one.node, one.text) for one in stage.heard.all if one.kind is ProgressKind.STEP]
    restarts = [node for number, (node, text) in enumerate(steps_told) if text == "picluster" and number >= 3]
    assert list(dict.fromkeys(restarts)) == ["pi2", "pi3", "pi1"]
    assert {text for _, text in steps_told[:3]} == {"/etc/motd"}, "everything else was done before, side by side"


def test_agents_on_fresh_nodes_need_no_order(stage: Stage) -> None:
    for node in stage.nodes.values():
        node.unit("picluster.service", enabled="enabled", active="active")
    report = stage.run(motd(), Restarted())
    assert report.exit_code == 0
    told = [one for one in stage.heard.all if one.kind is ProgressKind.STAGE and one.text == "restarting"]
    assert not told


def test_a_restart_that_fails_leaves_the_other_agents_alone(stage: Stage) -> None:
    for node in stage.nodes.values():
        node.unit("picluster.service", enabled="enabled", active="active")
    (stage.nodes["pi2"].home / "refuses").touch()
    running = {name: AgentFact("0.1.0", name, "home", 1, "") for name in NAMES}
    report = stage.run(blueprint=Small([Restarted()], agents=running))
    failed = [one.text for one in report.nodes]
    assert failed[1].startswith("picluster (step 1 of 2): ")
    assert failed[2] == failed[0] == "left unchanged: pi2 did not recover"


# ── reboots ─────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_what_waits_for_a_reboot_is_told_and_is_no_failure(stage: Stage) -> None:
    report = stage.run(AfterBoot())
    assert [one.awaits_reboot for one in report.nodes] == [True] * 3
    assert (report.exit_code, stage.rebooted) == (0, [])
    assert any("needs a reboot" in line for line in format_report(report))
    again = stage.run(AfterBoot())
    assert states(again) == [State.NOTHING] * 3
    assert [one.awaits_reboot for one in again.nodes] == [True] * 3


def test_nodes_are_rebooted_where_that_is_asked_for_the_holder_last(stage: Stage) -> None:
    report = stage.run(AfterBoot(), with_reboots=True)
    assert stage.rebooted == ["pi2", "pi3", "pi1"]
    assert [one.rebooted and not one.awaits_reboot for one in report.nodes] == [True] * 3
    assert report.exit_code == 0


# ── parts ───────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_two_nodes_that_are_one_machine_are_told_apart() -> None:
    facts = {
        "pi1": Facts(host_name="raspberrypi", boot_id="a"),
        "pi2": Facts(host_name="raspberrypi", boot_id="a"),
        "pi3": Facts(boot_id="b"),
        "pi4": Facts(),
        "pi5": Facts(),
    }
    found = find_duplicate_nodes(facts)
    assert sorted(found) == ["pi1", "pi2"]
    assert found["pi1"].startswith("pi1 and pi2 point to the same machine (host name raspberrypi)")


def test_what_stops_an_agent_and_all_after_it_is_left_to_the_end() -> None:
    write = Change("system", "motd", "", (Run("true"),))
    restart = Change("agent", "picluster", "", (ChangeUnit("picluster.service", state="restarted"),))
    reload = Change("agent", "picluster", "", (ChangeUnit("picluster.service", state="reloaded"),))
    assert split_off_rolling_changes([write, restart, write]) == ((write,), (restart, write))
    assert split_off_rolling_changes([write, reload]) == ((write, reload), ())


def test_a_failed_part_of_a_companion_is_a_warning_unless_the_run_has_fixed_it(stage: Stage) -> None:
    failures = (PartFailure("LEDs", "GPIO 17 is in use"),)
    stage.status.failed_parts = {"pi2": failures, "pi3": failures}
    stage.status.companions = {"pi2": CompanionStatus(failures=failures), "pi3": CompanionStatus()}
    report = stage.run(motd())
    assert (report.exit_code, report.warnings) == (0, ("pi2: LEDs failed: GPIO 17 is in use",))


def test_silent_companions_are_awaited_together(stage: Stage) -> None:
    inventory = replace(
        stage.inventory, nodes=tuple(replace(node, settings=(Wiring(button=25),)) for node in stage.inventory.nodes)
    )
    report, pauses = stage.run(motd()), []
    with NodePool(stage.open, stage.heard.prompts()) as pool:
        cluster = Cluster(pool, inventory, pauses.append, now_s=lambda: sum(pauses))
        warnings = Verification(cluster, stage.reach).check_companions(report).warnings
    assert warnings == tuple(f"{name}: its companion does not report on its button" for name in NAMES)
    assert sum(pauses) == pytest.approx(COMPANION_S, abs=1)
