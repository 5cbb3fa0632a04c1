"""When a Pi is dead, the owner is told the command that hands its duties to a spare one."""

from dataclasses import replace

import pytest

from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.model.inventory import Role
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import DataView, NodeState, NodeView, ServiceNodeView
from tests.notifications.rules.house import House
from tests.notifications.rules.snapshots import ADDRESS, LEFT, SILENT, cluster, wiki

DAY_S = 86_400
COMMAND = "picluster node remove pi2 --gone"
DEAD = {**SILENT, "heard_s": DAY_S}
APP = wiki(reasons=(Reason(Code.ONE_COPY),), app="wiki")
OF_APP = replace(ADDRESS, candidates=("pi1", "pi2"))
SPARE = NodeView("pi4", Role.MEMBER, False, NodeState.READY, uptime_s=1_000.0)


def without_data_on_pi3(homes):
    report = ServiceNodeView("pi3", ServiceState.MISSING, reasons=(make_reason(Code.DATA_ONLY_ON, homes),))
    return replace(APP, app="", nodes=(APP.nodes[0], report))


def with_spare(snapshot):
    return replace(snapshot, nodes=(*snapshot.nodes, SPARE))


def never_heard(uptime_s):
    living = {"uptime_s": uptime_s}
    return cluster(APP, address=OF_APP, pi1=living, pi2={**DEAD, "heard_s": None}, pi3={"uptime_s": 9 * DAY_S})


CASES = {
    "a spare Pi": (cluster(APP, address=OF_APP, pi2=DEAD), "replicas"),
    "a volume of a unit": (cluster(without_data_on_pi3("pi1 and pi2"), pi2=DEAD), "replicas"),
    "the volume was never there": (cluster(without_data_on_pi3("pi1 and pi22"), pi2=DEAD), ""),
    "it has just died": (cluster(APP, address=OF_APP, pi2=SILENT), "replicas"),
    "other replicas are left": (
        cluster(wiki(app="wiki", data=DataView(copied=True)), address=OF_APP, pi2=SILENT),
        "replicas",
    ),
    "it was shut down today": (cluster(APP, address=OF_APP, pi2={**LEFT, "heard_s": DAY_S - 1}), ""),
    "it has the only copy": (with_spare(cluster(replace(APP, nodes=without_data_on_pi3("pi2").nodes[1:]), pi2=DEAD)), ""),
    "it was shut down": (cluster(APP, address=OF_APP, pi2={**DEAD, "state": NodeState.LEFT}), "replicas"),
    "the others restarted a day ago": (never_heard(DAY_S), "replicas"),
    "one of them just now": (never_heard(60), ""),
    "the spare Pi is on standby": (cluster(APP, address=OF_APP, pi2=DEAD, pi3={"state": NodeState.STANDBY}), ""),
    "the third Pi is a witness": (cluster(APP, address=OF_APP, pi2=DEAD, pi3={"role": Role.WITNESS}), ""),
    "all Pis have a replica": (cluster(wiki(app="wiki"), pi2=DEAD), ""),
    "a Pi has no vote": (with_spare(cluster(pi2=DEAD)), "vote"),
    "there is no majority": (with_spare(cluster(APP, address=OF_APP, pi2=DEAD, pi3=DEAD)), ""),
}


@pytest.mark.parametrize(("snapshot", "duty"), CASES.values(), ids=CASES)
def test_the_command_is_named_only_if_it_would_help(snapshot, duty):
    [absence] = (one for one in list_cluster_problems(snapshot) if one.subject == "pi2")
    assert (absence.command, f"hand its {duty} to" in absence.advice) == ((COMMAND, True) if duty else ("", False))


@pytest.mark.slow
def test_the_first_message_has_the_command_and_so_has_one_reminder():
    def age_by_a_day(snapshot):
        nodes = (
            replace(node, heard_s=node.heard_s + DAY_S) if node.state is NodeState.SILENT and node.heard_s > 60 else node
            for node in snapshot.nodes
        )
        return with_spare(replace(snapshot, nodes=tuple(nodes)))

    house = House()
    house.change = age_by_a_day
    for _ in range(2):
        house.cut("pi2")
        house.run(120)
        house.plug("pi2")
        house.run(240)
    titles = [title for title in house.titles if "pi2" in title and "power" not in title]
    assert titles == ["pi2 is down", "pi2 has been down for a day", "pi2 is back"] * 2
    assert sum(COMMAND in text for text in house.texts) == 4
