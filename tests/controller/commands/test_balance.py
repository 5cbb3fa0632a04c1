"""Which apps `move --balance` moves, and what it says."""

import itertools
import json
from dataclasses import replace

import pytest

from picluster.agent.clients.agents import Agents
from picluster.cli.main import main
from picluster.controller.commands.balance import balance_apps
from picluster.core.balance import count_apps, plan_moves
from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.model.inventory import Role
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import (
    ClusterSnapshot,
    FloatingView,
    NodeState,
    NodeView,
    QuorumView,
    ServiceNodeView,
    ServiceView,
)
from picluster.errors import ControlError
from picluster.services.commands.list_services import print_service_states

PIS = ("pi1", "pi2", "pi3")
PILED = dict.fromkeys("abc", "pi1")


def house(places, *, node=(), address=(), service=(), holder=(), other=()):
    """The keywords change fields of all such views."""
    nodes = tuple(NodeView(name, Role.MEMBER, True, NodeState.READY, **dict(node)) for name in PIS)
    addresses = []
    services = []
    for app, place in places.items():
        others = tuple(name for name in PIS if name != place)
        floating = FloatingView(app, "10.77.0.100", PIS, place, successors=others, priorities=(100,) * 3)
        addresses.append(replace(floating, **dict(address)))
        reports = [ServiceNodeView(place, **{"state": ServiceState.RUNNING, **dict(holder)})]
        reports += [ServiceNodeView(name, **{"state": ServiceState.STOPPED, **dict(other)}) for name in others]
        services.append(replace(ServiceView(app, app, RunMode.ONCE, app, tuple(reports), memory_mb=100), **dict(service)))
    return ClusterSnapshot("home", "", nodes, tuple(addresses), QuorumView(PIS, PIS, 2), services=tuple(services))


def balanced(places, *, dry_run=False, as_json=False, refused=""):
    def send(node, request):
        if request["do"] == "move":
            assert node == places[request["address"]]
            if request["address"] == refused:
                raise ControlError("its card is full")
            places[request["address"]] = request["to"]
        return {"status": {"node": node or "pi1", "cluster": to_plain(house(places))}}

    return balance_apps(Agents(send), dry_run=dry_run, as_json=as_json)


@pytest.mark.slow
def test_every_placement_becomes_even_by_the_fewest_moves():
    for holders in itertools.product(PIS, repeat=6):
        places = dict(zip("abcdef", holders, strict=True))
        moves = plan_moves(house(places))
        after = house(places | {move.address: move.target for move in moves})
        assert count_apps(after) == dict.fromkeys(PIS, 2)
        assert len(moves) == sum(max(0, holders.count(name) - 2) for name in PIS)


@pytest.mark.parametrize(
    "changes",
    [
        {"node": {"maintenance_s": 0}},
        {"node": {"free_memory_mb": 90}},
        {"node": {"reasons": (make_reason(Code.LINK_LOSSY, 20),)}},
        {"address": {"successors": ()}},
        {"address": {"priorities": (200, 100, 100)}},
        {"address": {"priorities": ()}},
        {"service": {"stopped": True}},
        {"service": {"run": RunMode.EVERYWHERE}},
        {"holder": {"state": ServiceState.STARTING}},
        {"other": {"state": ServiceState.FAILED}},
        {"other": {"state": ServiceState.MISSING, "reasons": (Reason(Code.DATA_ELSEWHERE, ("pi1",)),)}},
        {"other": {"reasons": (Reason(Code.OUTDATED),)}},
        {"other": {"reasons": (Reason(Code.PAUSED),)}},
    ],
)
def test_what_keeps_apps_where_they_are(changes):
    assert plan_moves(house(PILED, **changes)) == []


def test_free_memory_is_given_away_only_once():
    moves = plan_moves(house(dict.fromkeys("abcdef", "pi1"), node={"free_memory_mb": 150}))
    assert [move.target for move in moves] == ["pi2", "pi3"]


def test_the_hint_is_no_failure(capsys):
    assert print_service_states(house(PILED), as_json=False) == 0
    assert "pi1 runs 3 apps, and pi2 runs none. To spread them: picluster move --balance" in capsys.readouterr().out


def test_apps_that_share_an_address_are_all_counted(capsys):
    piled = house(PILED | {"d": "pi2", "e": "pi3"})
    neighbours = tuple(replace(service, name=f"{service.name}2") for service in piled.services)
    print_service_states(replace(piled, services=(*piled.services, *neighbours)), as_json=False)
    assert "pi1 runs 6 apps at 3 addresses, and pi2 runs 2 at 1 address." in " ".join(capsys.readouterr().out.split())


def test_it_does_what_the_dry_run_said_and_nothing_the_second_time(capsys):
    places = dict.fromkeys("ab", "pi1")
    assert [balanced(places, dry_run=True), balanced(places), balanced(places)] == [0, 0, 0]
    assert capsys.readouterr().out.splitlines() == [
        "this would move a from pi1 to pi2",
        "✓ a moved from pi1 to pi2",
        "nothing to move: the apps are spread evenly (1 on pi1, 1 on pi2, 0 on pi3)",
    ]


def test_it_ends_at_the_first_failure(capsys):
    assert balanced(dict.fromkeys("abcdef", "pi1"), as_json=True, refused="b") == 1
    moves = json.loads(capsys.readouterr().out)["moves"]
    assert [(move["moved"], move["error"]) for move in moves] == [(True, None), (False, "its card is full")]


@pytest.mark.parametrize("words", ["", "web", "web --balance", "--balance --force", "--balance", "web --to pi2 --dry-run"])
def test_options_that_do_not_fit_are_refused(words, tmp_path, capsys):
    assert main(["move", *words.split(), "--run-dir", str(tmp_path)]) == 2
    assert "--balance" in capsys.readouterr().err
