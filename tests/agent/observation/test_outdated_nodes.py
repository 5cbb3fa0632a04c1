"""What only a comparison of the nodes' reports shows: a node with an older version, a repository that is down."""

from dataclasses import replace

import pytest

from picluster.agent.observation.snapshot_builder import PeerReport, take_snapshot
from picluster.core.conditions.cluster import list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.reasons import AFTER_REMOVAL, Code
from picluster.core.conditions.survival import judge_survival
from picluster.core.model.messages import Services
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.inventory import load
from tests.agent.observation.test_snapshot_builder import SILENT_NS, hearing, heartbeat, held

INVENTORY = load(
    """
    cluster.name = "home"
    nodes = { pi1 = {}, pi2 = {}, pi3 = {} }
    addresses.web.address = "192.0.2.50"
    volumes.notes = { nodes = ["pi1", "pi2", "pi3"], keep = "10 s" }
    services.notes = { unit = "notes", address = "web", volumes = ["notes"] }
    services.page = { unit = "page", address = "web", after = ["notes"] }
    backup.to = "pi3"
    """,
    "home.toml",
)


def seen(pi3=(5, "new"), *, lacks_data=False, removals=(), **facts):
    reports = {}
    for name, (number, digest) in {"pi1": (5, "new"), "pi2": (5, "new"), "pi3": pi3}.items():
        state = ServiceState.RUNNING if name == "pi1" else ServiceState.STOPPED
        hearings = tuple(hearing(other) for other in INVENTORY.node_names if other != name)
        beat = replace(heartbeat("pi1", *([held()] if name == "pi1" else [])), hearings=hearings)
        states = {"notes": ServiceState.MISSING if lacks_data and name == "pi3" else state, "page": state}
        version = {"version": number, "digest": digest, "is_removal": name in removals}
        services = Services(tuple(ServiceReport(*item, **version) for item in states.items()))
        reports[name] = PeerReport(beat, heard_age_ns=0, services=services, **(facts if name == "pi3" else {}))
    return take_snapshot(INVENTORY, reports, SILENT_NS, "")


@pytest.mark.parametrize(
    ("version", "word"), [((5, "new"), "SAFE"), ((4, "old"), "AT RISK"), ((4, "new"), "SAFE"), ((0, ""), "SAFE")]
)
def test_a_node_with_an_older_version_is_named(version, word):
    """Equal files under another number are the same version, and a node of 0.3.0 names none."""
    cluster = seen(version)
    assert judge_survival(cluster).word == word
    assert [found.nodes for found in list_conditions_of_kind(cluster, ConditionKind.OUTDATED)] == (
        [] if word == "SAFE" else [("pi3",)] * 2
    )


@pytest.mark.parametrize("version", [(6, "failed"), (4, "old")])
def test_a_node_that_cannot_run_the_database_does_not_count(version):
    """It records the version of an update at once, also of one that then fails on the others."""
    assert not list_conditions_of_kind(seen(version, lacks_data=True), ConditionKind.OUTDATED)


@pytest.mark.parametrize("removals", [(), ("pi1",), ("pi2",)])
def test_one_node_is_enough_to_tell_that_the_missed_version_is_a_removal(removals):
    """A node with 0.10.0 has the same version, but does not say so."""
    for service in seen((4, "old"), removals=removals).services:
        assert service.report_of("pi3").find_reason(Code.OUTDATED).values == ((AFTER_REMOVAL,) if removals else ())


def test_backups_on_a_node_that_is_down_are_out_of_reach():
    assert not list_conditions_of_kind(seen(), ConditionKind.BACKUP_UNREACHABLE)
    [found] = list_conditions_of_kind(seen(silent=True), ConditionKind.BACKUP_UNREACHABLE)
    assert found.text == "The backups are unreachable because they are on pi3"
