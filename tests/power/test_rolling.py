"""One node after the other: order, patience, and stopping in time."""

from __future__ import annotations

import re
from collections.abc import Sequence

import pytest

from picluster.agent.clients.cluster import Cluster, compute_voter_quarantine_s
from picluster.agent.clients.restart_order import sort_for_restart
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import AccessError, LoginError, NotStartedError, OfflineError, SudoError, TrustError
from picluster.inventory import load
from picluster.power.reboots import BOOT_ID, RECONNECT_PAUSE_S
from picluster.power.rolling_reboot import reboot_all, reboot_rolling, shut_down
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.progress import ProgressKind
from picluster.provision.nodes.shell import Shell
from tests.controller.shells import Answering, Heard, Status, inventory_of, nodes_of

MOST_PAUSES = 1_000
"""More than any test here needs."""


class Stack:
    """Machines that boot, with agents on them."""

    def __init__(self, inventory: Inventory, holder: str) -> None:
        self.inventory = inventory
        self.status = Status(inventory, holder)
        self.boots = dict.fromkeys(inventory.node_names, 1)
        self.off: set[str] = set()
        self.away = 0
        """How often a machine is not reached while it boots."""
        self.order: list[str] = []
        self.agent_stays_away: set[str] = set()
        self.stranger: set[str] = set()
        """Who comes back with another host key."""
        self.heard = Heard()
        self.pauses = 0

    def pause(self, _seconds):
        """Time is not waited for here, and what would wait for ever fails."""
        self.pauses += 1
        assert self.pauses < MOST_PAUSES, "it waits without end"

    def pool(self) -> NodePool:
        return NodePool(self.open, self.heard.prompts())

    def open(self, node: Node) -> Shell:
        if node.name in self.off:
            raise AccessError(f"no answer from {node.name}")
        if self.boots[node.name] > 1 and node.name in self.stranger:
            raise TrustError("another host key")
        if self.away:
            self.away -= 1
            raise AccessError("it is booting")
        return Answering(program=lambda line, _root: self._do(node.name, line))

    def _do(self, name: str, line: str) -> tuple[int, Sequence[str]]:
        if line == BOOT_ID:
            return 0, [f"boot {self.boots[name]}"]
        if "systemctl reboot" in line:
            self.order.append(name)
            self.boots[name] += 1
            self.status.running -= self.agent_stays_away & {name}
            raise AccessError("the connection was closed")
        if "systemctl poweroff" in line:
            self.order.append(name)
            self.off.add(name)
            self.status.running.discard(name)
            return 0, ()
        return self.status.of(name)

    def rolling(self, pool: NodePool) -> Cluster:
        return Cluster(pool, self.inventory, self.pause)


@pytest.fixture
def stack() -> Stack:
    return Stack(inventory_of("pi1", "pi2", "pi3", "pi4", voters=("pi1", "pi2", "pi3")), holder="pi1")


def test_the_holder_goes_last_and_who_does_not_vote_first() -> None:
    inventory = inventory_of("pi1", "pi2", "pi3", "pi4", voters=("pi1", "pi2", "pi3"))
    ordered = sort_for_restart(inventory, inventory.nodes, ["pi2"])
    assert [node.name for node in ordered] == ["pi4", "pi1", "pi3", "pi2"]


def test_a_holder_that_does_not_vote_goes_after_the_voters():
    """Else its address would go to a voter, and move again with that."""
    inventory = inventory_of("pi1", "pi2", "pi3", "pi4", "pi5", voters=("pi1", "pi2", "pi3"))
    ordered = sort_for_restart(inventory, inventory.nodes, ["pi4"])
    assert [node.name for node in ordered] == [
        "pi5",
        "pi1",
        "pi2",
        "pi3",
        "pi4",
    ]


def test_all_are_rebooted_one_after_the_other(stack: Stack) -> None:
    with stack.pool() as pool:
        outcomes = reboot_rolling(stack.rolling(pool), stack.inventory.nodes)
    assert stack.order == ["pi4", "pi2", "pi3", "pi1"]
    assert all(outcome.ok for outcome in outcomes.values())
    assert set(stack.boots.values()) == {2}


def test_where_one_is_not_heard_again_the_rest_is_left_as_it_is(stack: Stack) -> None:
    stack.agent_stays_away.add("pi2")
    with stack.pool() as pool:
        outcomes = reboot_rolling(Cluster(pool, stack.inventory, stack.pause, 0.0), stack.inventory.nodes)
    assert stack.order == ["pi4", "pi2"]
    assert outcomes["pi4"].ok
    assert "cannot reach a majority" in str(outcomes["pi2"].failure)
    assert "left unchanged: pi2 did not recover" in str(outcomes["pi1"].failure)
    assert stack.heard.of("pi3", ProgressKind.FAILED), "told"


class LosingAnother(Stack):
    """These nodes lose their power while the first one reboots."""

    def __init__(self, *lost: str) -> None:
        super().__init__(inventory_of("pi1", "pi2", "pi3"), holder="pi1")
        self._lost = set(lost)

    def _do(self, name: str, line: str) -> tuple[int, Sequence[str]]:
        if name in self.off:
            raise AccessError(f"no answer from {name}")
        if "systemctl reboot" in line:
            self.off |= self._lost
            self.status.running -= self._lost
        return super()._do(name, line)


def test_an_agent_that_starts_slowly_is_waited_for_though_another_voter_is_off() -> None:
    stack, pauses = LosingAnother("pi3"), []
    stack.agent_stays_away.add("pi2")

    def pause(seconds):
        pauses.append(seconds)
        if sum(pauses) > 20:
            stack.status.running.add("pi2")

    with stack.pool() as pool:
        outcomes = reboot_rolling(Cluster(pool, stack.inventory, pause, now_s=lambda: sum(pauses)), nodes_of("pi2"))
    assert outcomes["pi2"].ok


@pytest.mark.parametrize(
    ("lost", "said"),
    [
        (
            ("pi1", "pi3"),
            "it is back, but no majority is possible while pi1 and pi3 do not answer; bring back pi1 and pi3 first",
        ),
        (("pi3",), r"its agent cannot reach a majority after \d+ s; see picluster logs pi2"),
    ],
)
def test_a_node_is_not_blamed_for_voters_that_are_off(lost: tuple[str, ...], said: str) -> None:
    stack = LosingAnother(*lost)
    stack.agent_stays_away = {"pi2"} if len(lost) == 1 else set()
    with stack.pool() as pool:
        outcomes = reboot_rolling(Cluster(pool, stack.inventory, stack.pause, 0.0), nodes_of("pi2"))
    assert re.fullmatch(said, str(outcomes["pi2"].failure))


def test_a_stack_that_is_down_is_repaired_one_by_one_too(stack: Stack) -> None:
    stack.status.running.clear()
    with stack.pool() as pool:
        outcomes = reboot_rolling(stack.rolling(pool), stack.inventory.nodes)
    assert stack.order == ["pi4", "pi1", "pi2", "pi3"]
    assert all(outcome.ok for outcome in outcomes.values())


def test_an_address_that_was_dark_before_is_not_waited_for(stack: Stack) -> None:
    stack.status.holder = None
    with stack.pool() as pool:
        outcomes = reboot_rolling(Cluster(pool, stack.inventory, forbid_pause), stack.inventory.nodes)
    assert all(outcome.ok for outcome in outcomes.values())


def forbid_pause(seconds: float) -> None:
    assert seconds == RECONNECT_PAUSE_S, "only the boot is waited for"


def test_no_voter_goes_where_a_majority_needs_it(stack: Stack) -> None:
    stack.off.add("pi3")
    stack.status.running.discard("pi3")
    with stack.pool() as pool:
        outcomes = reboot_rolling(stack.rolling(pool), nodes_of("pi1", "pi2"))
    assert stack.order == []
    assert "bring back pi3 first" in str(outcomes["pi2"].failure)


def test_a_stack_of_two_that_cannot_spare_any_is_rebooted_all_the_same() -> None:
    stack = Stack(inventory_of("pi1", "pi2"), holder="pi2")
    with stack.pool() as pool:
        outcomes = reboot_rolling(stack.rolling(pool), stack.inventory.nodes)
    assert stack.order == ["pi1", "pi2"]
    assert all(outcome.ok for outcome in outcomes.values())


def test_a_machine_that_boots_is_called_until_it_answers(stack: Stack) -> None:
    with stack.pool() as pool:
        pool.run_on_each(nodes_of("pi1"), lambda _node, _shell: None, 60.0)
        stack.away = 3
        outcomes = reboot_all(stack.rolling(pool), nodes_of("pi1"))
    assert outcomes["pi1"].ok
    assert stack.away == 0


def test_a_machine_that_comes_back_with_another_host_key_is_not_called_again(stack: Stack) -> None:
    stack.stranger.add("pi1")
    with stack.pool() as pool:
        outcome = reboot_all(stack.rolling(pool), nodes_of("pi1"))["pi1"]
    assert isinstance(outcome.failure, TrustError)


def test_whoever_holds_an_address_is_shut_down_last(stack: Stack) -> None:
    with stack.pool() as pool:
        outcomes = shut_down(stack.rolling(pool), stack.inventory.nodes)
    assert [outcome.ok for outcome in outcomes.values()] == [True] * 4
    assert stack.order[0] == "pi4"
    assert stack.order[-1] == "pi1"
    assert stack.off == {"pi1", "pi2", "pi3", "pi4"}


def test_nodes_that_are_not_reached_are_called_once_and_not_at_every_look(stack: Stack) -> None:
    stack.off.add("pi4")
    with stack.pool() as pool:
        looking = stack.rolling(pool)
        assert sorted(looking.fetch_agent_reports()) == ["pi1", "pi2", "pi3"]
        stack.off.clear()
        assert sorted(looking.fetch_agent_reports()) == ["pi1", "pi2", "pi3"]


def test_a_restarted_voter_is_waited_for_until_it_votes_on_every_address():
    """It is silent about an address with a service that may not run twice for as long as its lease may last."""
    nodes = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n[addresses.web]\naddress = "192.168.1.200"\n'
    service = '[services.home]\nunit = "home.service"\naddress = "web"\n'
    assert compute_voter_quarantine_s(load(nodes, "home.toml")) == 0
    assert compute_voter_quarantine_s(load(nodes + service, "home.toml")) == pytest.approx(5.05)


@pytest.mark.parametrize(("maintained", "goes"), [(("pi2", "pi3"), False), (("pi2",), True), (("pi1",), True)])
def test_a_holder_does_not_go_where_nobody_would_start_its_services(maintained, goes):
    text = """
[cluster]
name = "home"
[addresses.web]
address = "192.168.1.50"
[services.home]
unit = "home.service"
address = "web"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
"""
    stack = Stack(load(text, "home.toml"), "pi1")
    stack.status.maintained.update(maintained)
    with stack.pool() as pool:
        outcomes = reboot_rolling(stack.rolling(pool), stack.inventory.nodes)
    assert stack.order == ["pi2", "pi3", *(["pi1"] if goes else [])]
    assert goes or "picluster maintenance off" in str(outcomes["pi1"].failure)


@pytest.mark.parametrize("action", [shut_down, reboot_all, reboot_rolling])
@pytest.mark.parametrize("error", [SudoError("sudo refused"), NotStartedError("the connection was lost before")])
def test_a_command_that_did_not_start_is_not_waited_for(stack, action, error):
    obey = stack._do

    def refuse(name, line):
        if "systemctl" in line:
            raise error
        return obey(name, line)

    stack._do = refuse
    with stack.pool() as pool:
        assert action(stack.rolling(pool), nodes_of("pi4"))["pi4"].failure is error
    assert stack.pauses == 0


@pytest.mark.parametrize("error", [LoginError("the password was rejected"), OfflineError("this computer has no network")])
def test_only_a_node_that_does_not_respond_is_down(stack, error):
    log_in = stack.open

    def open_shell(node):
        if node.name in stack.off:
            raise error
        return log_in(node)

    with NodePool(open_shell, stack.heard.prompts()) as pool:
        cluster = Cluster(pool, stack.inventory, stack.pause, now_s=lambda: stack.pauses)
        assert "before you pull its plug" in str(shut_down(cluster, nodes_of("pi4"))["pi4"].failure)
