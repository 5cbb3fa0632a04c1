"""Which changes of the real kernel's rules lead to a request, and how soon."""

import subprocess
from contextlib import ExitStack

import pytest

from picluster.agent.system.ruleset_watch import PATIENCE_S, Backoff, open_notifications, read_changes
from picluster.core.system.network.namespaces import NetworkNamespace

pytestmark = pytest.mark.needs("root", "nft")

TABLES = ("picluster", "picluster-waiting", "picluster_old", "netavark")
BEGINNING = "; ".join(f"table ip {name} {{ set s {{ type ipv4_addr; }}; chain c {{ accept; }}; }}" for name in TABLES)


@pytest.fixture
def change():
    with ExitStack() as stack:
        stack.enter_context(stack.enter_context(NetworkNamespace.create()).enter())
        subprocess.run(["nft", BEGINNING], check=True)
        netlink = stack.enter_context(open_notifications())

        def run(commands):
            subprocess.run(["nft", commands], check=True)
            return netlink

        yield run


@pytest.mark.parametrize(
    ("commands", "delay_s"),
    [
        ("flush ruleset", 0),
        ("delete table ip picluster_old", 0),
        ("delete table ip netavark", 0),
        ("flush table ip picluster_old", PATIENCE_S),
        ("flush table ip netavark; add rule ip netavark c drop", PATIENCE_S),
        ("flush table ip picluster_old; add rule ip picluster_old c drop", None),
        ("add rule ip netavark c drop", None),
        ("delete table ip picluster; flush table ip picluster-waiting", None),
    ],
)
def test_only_a_deletion_by_another_program_needs_a_request(change, commands, delay_s):
    assert read_changes(change(commands)) == delay_s


def test_renewals_do_not_wake_the_thread(change):
    change("add element ip picluster s { 10.0.0.1 }")
    assert change("flush set ip picluster s; add element ip picluster s { 10.0.0.2 }").receive_pending() == []


@pytest.mark.parametrize("table", ["picluster_old", "netavark"])
def test_elements_hide_nothing_that_follows_in_their_datagram(change, table):
    element = f"add element ip {table} s {{ 10.0.0.1 }}"
    assert read_changes(change(f"{element}; flush table ip picluster_old")) == PATIENCE_S


def test_no_size_of_the_rules_makes_the_service_start_itself(change):
    read_changes(change("add table ip picluster_last; add chain ip picluster_last c; add rule ip picluster_last c drop"))
    for count in range(1, 25, 4):
        rules = "; ".join(["add rule ip picluster_old c ip saddr { 10.0.0.1, 10.0.0.3 } drop"] * count)
        flushes = "flush table ip picluster_old; flush table ip picluster_last"
        assert read_changes(change(f"{flushes}; {rules}; add rule ip picluster_last c drop")) is None


@pytest.mark.parametrize("delay_s", [0.0, PATIENCE_S])
def test_restores_that_cause_each_other_slow_down_to_one_a_minute(delay_s):
    backoff = Backoff(delay_s)
    now_s = 0.0
    waits_s = []
    for _ in range(20):
        due_s = backoff.schedule(now_s)
        assert due_s == now_s or backoff.schedule((now_s + due_s) / 2) == due_s
        waits_s.append(due_s - now_s)
        now_s = due_s + 1
    assert waits_s == sorted(waits_s)
    assert (waits_s[:3], waits_s[10:]) == ([delay_s] * 3, [60] * 10)
    assert backoff.schedule(now_s + 10) == now_s + 10 + delay_s
